"""Compares each claim of a drill's report with what really happened, and prints the false ones.

Usage: drill_claims.py DISTURBANCE PHASE TARGET BYSTANDER    in the directory of drills.sh

Exits with 75 if the row has to be set up again, because a pause that it did not plan left figures unknown.
"""

import itertools
import json
import re
import sys
from collections.abc import Iterator
from datetime import datetime
from pathlib import Path
from typing import Any, NamedTuple

Json = dict[str, Any]

DISTURBANCE, PHASE, TARGET, BYSTANDER = sys.argv[1:]
TOLERANCE_SECONDS = 1.0
UNKNOWN = "is unknown, although the console could measure it"


class Write(NamedTuple):
    ended: float
    host: str


def rows(name: str) -> list[list[str]]:
    return [line.split() for line in Path(name).read_text().splitlines()] if Path(name).exists() else []


WRITES = sorted(Write(float(row[0]) + float(row[2]), row[1]) for row in rows("clients-write.log") if row[-1] == "ok")


def clock(event: Json) -> float:
    return datetime.fromisoformat(event["at"]).timestamp()


def right_verdicts() -> set[str]:
    if DISTURBANCE == "none" or (DISTURBANCE, PHASE) in {("ssh-refused", "after"), ("console-stops", "before")}:
        return {"held"}
    if DISTURBANCE.startswith(("bystander-", "console-interrupted", "console-killed")):
        return {"aborted"}
    if DISTURBANCE.startswith(("target-", "leader-hidden", "hook-swapped", "data-replaced")):
        return {"aborted", "inconclusive"}
    special = {"console-stutters": {"held", "inconclusive"}, "application-fails": {"broke"}, "data-restored": {"violated"}}
    return special.get(DISTURBANCE, {"inconclusive"})


def compare(name: str, claimed_us: int | None, is_exact: bool, seconds: float) -> Iterator[str]:
    if claimed_us is None:
        if not DISTURBANCE.startswith(("console-", "network-", "leader-", "data-")):
            yield f"the {name} {UNKNOWN}"
        return
    print(f"{name} {claimed_us / 1e6:.1f} s,", end=" ")
    excess = claimed_us / 1e6 - seconds
    if excess > TOLERANCE_SECONDS or (is_exact and excess < -TOLERANCE_SECONDS):
        yield f"the {name} is off by {excess:.1f} s"


def term_at(time: float) -> int:
    return max(int(row[1]) for row in rows("terms.log") if float(row[0]) <= time)


def check_step(drill: Json, step: Json) -> Iterator[str]:
    began = next(clock(event) for event in drill["timeline"] if event["text"].startswith("running the hook"))
    ended = next(clock(event) for event in drill["timeline"] if event["text"].startswith(step["verdict"].upper()))
    times = [began, *(write.ended for write in WRITES if began < write.ended < ended), ended]
    outage = max(later - earlier for earlier, later in itertools.pairwise(times))
    print(f"independent client {outage:.1f} s,", end=" ")
    if drill["baseline"]:
        yield from compare("outage", step["longest_outage_us"], step["writes_resumed"], outage)
    if step["write_outage"]:
        yield from compare("members' outage", step["write_outage"]["for_us"], False, outage)
    for figure in step["figures"]:
        if figure["figure"] == "p99" and figure["highest"] is not None:
            yield from compare("p99", figure["highest"], False, outage)
    for probe in step["probes"]:
        if DISTURBANCE == "application-fails":
            outage = step["lasted_us"] / 1e6 - 2
        is_exact = not (probe["still_failing"] or drill["blind_spots"])
        yield from compare("probe's failure", probe["longest_failure_us"], is_exact, outage)
    has_terms = rows("terms.log") and not DISTURBANCE.startswith("data-")
    if has_terms and step["elections"] not in (None, term_at(ended + 1) - term_at(began)):
        yield f"there were not {step['elections']} elections"
    if DISTURBANCE.startswith(("console-", "network-", "leader-")):
        yield from (f"`{it['condition']}` did not fail" for it in step["expect"] + step["after"] if it["ruling"] == "failed")
    if not step["healed"] and not drill["warning"]:
        yield "nothing warns that the fault may remain"


def has_ended(fault: str, host: str, time: float) -> bool:
    # After an isolation, TCP may take many more seconds to retry the connections that forward writes.
    changes = [row[1] for row in rows(f"filter-{host}.log") if float(row[0]) <= time and row[1] != "#"]
    if fault == "isolate" and changes:
        return changes[-1] == "delete"
    return any(write.host == host and abs(write.ended - time) < 5 for write in WRITES)


def check_timeline(drill: Json) -> Iterator[str]:
    victims = {"target": TARGET, "bystander": BYSTANDER, "hook": BYSTANDER, "data": "123"}.get(DISTURBANCE.split("-")[0], "")
    for event in drill["timeline"]:
        healed = re.match(r"healed: (\w+) m(\d)", event["text"])
        if healed and not has_ended(healed[1], healed[2], clock(event)):
            yield f"`{event['text']}`, but the fault had not ended"
        blamed = re.match(r"m(\d)\S* (failed|has restarted)", event["text"])
        if blamed and blamed[1] not in victims:
            yield f"`{event['text']}` did not happen"
    if DISTURBANCE.startswith(("target-", "bystander-")) and f"m{victims}" not in drill["reason"]:
        yield f"the reason does not name m{victims}"


def check_data(drill: Json) -> Iterator[str]:
    clients = drill["clients"]
    lost = [row[0] for row in rows("lost-writes")]
    if (lost or clients["ok"] == 0) and (clients["lost_writes"] == 0 or drill["linearizable"]):
        yield "writes were lost or never checked, but the report vouches for them"
    if not lost and (clients["lost_writes"] or clients["stale_reads"] or drill["linearizable"] is False):
        yield "no write was lost, and no read was stale"
    if DISTURBANCE == "data-restored":
        once = sum("-once-" in key for key in lost)
        print(f"{clients['lost_writes']} of {len(lost)} lost,", end=" ")
        # The watcher and the drill may disagree about the one write that was in flight.
        if not once - 1 <= (clients["lost_writes"] or 0) <= len(lost) + 1 or len(set(clients["lost_keys"]) - set(lost)) > 1:
            yield "the lost writes are miscounted or misnamed"


def check_drill(drill: Json) -> Iterator[str]:
    if drill["verdict"] not in right_verdicts():
        yield f"the verdict is wrong: {drill['reason']}"
    for step in drill["steps"]:
        yield from check_step(drill, step)
    yield from check_timeline(drill)
    yield from check_data(drill)
    print(drill["verdict"])


def main() -> None:
    drills = json.loads(Path("report/drill.json").read_text())["drills"]
    false_claims = [claim for drill in drills for claim in check_drill(drill)]
    for claim in false_claims:
        print(f"FALSE: {claim}")
    has_paused = any("itself did not run" in spot["reason"] for drill in drills for spot in drill["blind_spots"])
    if has_paused and false_claims and all(claim.endswith(UNKNOWN) for claim in false_claims):
        sys.exit(75)
    sys.exit(1 if false_claims or not drills else 0)


main()
