"use strict";
// Shows a story (see story.rs): the cluster at one moment, and the way through all of them.
(() => {
  const story = JSON.parse(document.getElementById("story").textContent);
  const element = id => document.getElementById(id);
  const [moment, picture, lanes] = [element("moment"), element("picture"), element("lanes")];
  const namespace = "http://www.w3.org/2000/svg";
  let now = 0, playing = 0;

  // The place of the last row whose time is not after `at`; -1 if there is none.
  const until = (rows, at, time = row => row[0]) => {
    let [low, high] = [0, rows.length];
    while (low < high) {
      const middle = (low + high) >> 1;
      if (time(rows[middle]) <= at) low = middle + 1; else high = middle;
    }
    return low - 1;
  };
  const state = (rows, at) => rows.length ? rows[Math.max(until(rows, at), 0)][1] : null;

  // Cluster time of a moment, and the moment at which a cluster time was first seen.
  const clusterTime = at => {
    const place = Math.max(until(story.clock, at), 0);
    const [[fromMs, fromUs], next] = [story.clock[place], story.clock[place + 1]];
    if (!playing || !next || at < fromMs) return fromUs;
    return fromUs + (next[1] - fromUs) * (at - fromMs) / (next[0] - fromMs);
  };
  const seenAt = us => {
    const place = until(story.clock, us - 1, row => row[1]) + 1;
    return (story.clock[Math.min(place, story.clock.length - 1)] || [0])[0];
  };
  const clock = ms => {
    const seconds = ms / 1000;
    return `${String(Math.floor(seconds / 60)).padStart(2, "0")}:${(seconds % 60).toFixed(1).padStart(4, "0")}`;
  };
  const timeOf = us => story.origin_unix_us === null
    ? clock(seenAt(us))
    : new Date((story.origin_unix_us + us) / 1000).toISOString().slice(11, 21);
  const svg = (name, attributes, text) => {
    const made = document.createElementNS(namespace, name);
    for (const [key, value] of Object.entries(attributes)) made.setAttribute(key, value);
    if (text !== undefined) made.textContent = text;
    return made;
  };

  // Where nodes stand. They never move.
  const places = new Map(story.nodes.map((node, place) => {
    const angle = -Math.PI / 2 + 2 * Math.PI * place / story.nodes.length;
    return [node.id, [320 + 235 * Math.cos(angle), 220 + 155 * Math.sin(angle)]];
  }));
  const size = Math.min(42, 155 * Math.sin(Math.PI / Math.max(story.nodes.length, 2)) - 2);

  const drawLinks = (all, cluster) => {
    const cut = new Set(cluster.cut.map(([from, to]) => `${from}>${to}`));
    all.forEach((one, place) => all.slice(place + 1).forEach(other => {
      const [[x1, y1], [x2, y2]] = [places.get(one), places.get(other)];
      const [there, back] = [cut.has(`${one}>${other}`), cut.has(`${other}>${one}`)];
      const [x, y] = [(x1 + x2) / 2, (y1 + y2) / 2];
      // What does not pass in one direction is drawn from its sender to the middle.
      const half = (fromX, fromY, isCut) =>
        picture.append(svg("line", { x1: fromX, y1: fromY, x2: x, y2: y, class: isCut ? "link cut" : "link" }));
      half(x1, y1, there);
      half(x2, y2, back);
    }));
  };
  const drawNode = (id, node) => {
    const [x, y] = places.get(id);
    const [presence, role, term, last, commit] = node;
    const isGone = presence !== "up";
    const group = svg("g", { class: `node ${isGone ? "gone" : role || ""}` });
    group.append(svg("title", {}, `${id}: ${presence}, ${role || "role unknown"}, term ${term ?? "?"}, log up to ${last ?? "?"}, committed up to ${commit ?? "?"}`));
    group.append(svg("circle", { cx: x, cy: y, r: size }));
    group.append(svg("text", { x, y: size > 30 ? y - 10 : y + 4, class: "name", style: `font-size: ${Math.min(17, 2.3 * size / id.length)}px` }, id));
    if (size > 30) {
      group.append(svg("text", { x, y: y + 8 }, isGone ? presence : role || "?"));
      group.append(svg("text", { x, y: y + 25 }, `term ${term ?? "?"}`));
    }
    picture.append(group);
  };
  // A message lasts on the screen for a quarter of a second at least, or nobody would see it.
  const drawMessages = us => {
    const place = Math.max(until(story.clock, now), 0);
    const [before, after] = [story.clock[Math.max(place - 1, 0)], story.clock[Math.min(place + 1, story.clock.length - 1)]];
    const rate = (after[1] - before[1]) / Math.max(after[0] - before[0], 1);
    const least = 250 * rate * Number(element("speed").value);
    for (let at = until(story.messages, us), drawn = 0; at >= 0 && drawn < 60; at--) {
      const [sent, due, from, to, kind, says] = story.messages[at];
      if (us - sent > 2_000_000) break;
      const lasts = Math.max((due ?? sent) - sent, least);
      if (us - sent >= lasts || !places.has(from) || !places.has(to)) continue;
      const part = (due === null ? 0.5 : 1) * (us - sent) / lasts;
      const [[x1, y1], [x2, y2]] = [places.get(from), places.get(to)];
      const look = due === null ? "lost" : /Vote/.test(kind) ? "vote" : kind === "Heartbeat" ? "heartbeat" : "";
      const dot = svg("circle", { cx: x1 + (x2 - x1) * part, cy: y1 + (y2 - y1) * part, r: 7, class: `message ${look}` });
      dot.append(svg("title", {}, `${from} to ${to}: ${story.words[says]} (${kind}${due === null ? ", lost" : ""})`));
      picture.append(dot);
      drawn++;
    }
  };

  const isTold = event => element("routine").checked || !event.routine;
  const drawEvents = us => {
    const told = story.events.slice(0, until(story.events, us, event => event.us) + 1).filter(isTold).slice(-12).reverse();
    const [newest] = told;
    const sentence = newest ? (story.origin_unix_us === null ? "" : `${timeOf(newest.us)} `) + newest.text + (newest.cause && element("routine").checked ? ` (${newest.cause})` : "") : "";
    // A screen reader hears it when somebody steps, not while it plays.
    element("sentence").setAttribute("aria-live", playing ? "off" : "polite");
    if (element("sentence").textContent !== sentence) element("sentence").textContent = sentence;
    element("events").replaceChildren(...told.slice(1).map(event => {
      const [row, button, time, text] = ["li", "button", "time", "span"].map(name => document.createElement(name));
      button.type = "button";
      time.textContent = timeOf(event.us);
      text.textContent = event.text;
      text.className = event.tone || "";
      button.append(time, text);
      button.addEventListener("click", () => { pause(); show(seenAt(event.us)); });
      row.append(button);
      return row;
    }));
  };
  const drawTable = nodes => {
    element("nodes").tBodies[0].replaceChildren(...nodes.map(([id, node]) => {
      const row = document.createElement("tr");
      const [presence, role, ...numbers] = node;
      const past = presence !== "up" && role ? `was ${role}` : role;
      row.append(...[id, presence, past, ...numbers].map(value => {
        const cell = document.createElement("td");
        cell.textContent = value ?? "–";
        return cell;
      }));
      return row;
    }));
  };

  const drawLogs = (nodes, [indexes, rows]) => {
    const row = (tag, texts) => {
      const made = document.createElement("tr");
      made.append(...texts.map(text => Object.assign(document.createElement(tag), {
        textContent: text,
        className: String(text).startsWith("!") ? "conflict" : "",
      })));
      return made;
    };
    element("logs").closest("section").hidden = !indexes.length;
    element("logs").replaceChildren(
      row("th", ["Entry", ...indexes]),
      ...rows.map((place, at) => row("td", [nodes[at][0], ...story.words[place].split("\t")])));
  };

  const show = at => {
    now = Math.min(Math.max(at, 0), story.lasts_ms);
    const [us, cluster] = [clusterTime(now), state(story.cluster, now)];
    const nodes = story.nodes.map(node => [node.id, node.changes[0][0] <= Math.max(now, story.clock[0][0]) && state(node.changes, now)]).filter(([, node]) => node);
    picture.replaceChildren();
    if (cluster) {
      drawLogs(nodes, cluster.logs);
      drawLinks(nodes.map(([id]) => id), cluster);
      drawMessages(us);
      nodes.forEach(([id, node]) => drawNode(id, node));
      element("headline").textContent = story.words[cluster.headline];
    }
    drawTable(nodes);
    drawEvents(us);
    moment.value = now;
    moment.setAttribute("aria-valuetext", `${clock(now)}: ${element("headline").textContent}`);
    const timeOfDay = story.origin_unix_us === null ? "" : `${new Date(story.unix_ms + now).toISOString().slice(11, 21)} UTC, `;
    element("clock").textContent = `${timeOfDay}${clock(now)} of ${clock(story.lasts_ms)}`;
    element("cursor").style.left = share(now);
  };

  const share = ms => `${(100 * ms / Math.max(story.lasts_ms, 1)).toFixed(3)}%`;
  const make = (name, className, ...children) => {
    const made = Object.assign(document.createElement(name), { className });
    made.append(...children);
    return made;
  };
  // The style sheet hides a label that does not fit its box, whatever the width of the page.
  const box = (name, look, from, to, ...labels) => {
    const made = make(name, `box ${look}`, ...labels.map(label => make("span", "", label)));
    Object.assign(made.style, { left: share(from), width: share(to - from) });
    return made;
  };
  const bar = ({ from, to, look, number, label, title = label }) => {
    const labels = number ? [number, label] : [label];
    const made = box("a", `bar ${look}`, seenAt(from), to === null ? story.lasts_ms : seenAt(to), ...labels);
    // The tables lead to the same moments, with fewer stops for the keyboard.
    return Object.assign(made, { href: `#us=${from}`, title: `${timeOf(from)} ${title}`, tabIndex: -1 });
  };
  // Bars that overlap get rows of their own.
  const stacked = bars => {
    const rows = [];
    for (const next of bars.toSorted((one, other) => one.from - other.from)) {
      const row = rows.find(row => (row.at(-1).to ?? Infinity) <= next.from);
      if (row) row.push(next); else rows.push([next]);
    }
    return (rows.length ? rows : [[]]).map(row => make("div", "row", ...row.map(bar)));
  };
  // Marks round times, at most `most` of them.
  const axis = (look, most) => {
    const origin = story.origin_unix_us === null ? 0 : story.unix_ms;
    const seconds = [1, 2, 5, 10, 15, 30, 60, 120, 300, 600, 900, 1800, 3600, 7200, 21600, 43200];
    const days = Math.ceil(story.lasts_ms / most / 86_400_000);
    const step = 1000 * (seconds.find(step => step * 1000 * most >= story.lasts_ms) ?? days * 86_400);
    const label = at => story.origin_unix_us === null
      ? clock(at).slice(0, -2)
      : new Date(origin + at).toISOString().slice(...(step >= 21_600_000 ? [5, 16] : [11, 19])).replace("T", " ");
    const row = make("div", `row axis ${look}`);
    for (let at = (step - origin % step) % step; at < story.lasts_ms; at += step) {
      row.append(box("div", "tick", at, Math.min(at + step, story.lasts_ms), label(at)));
    }
    return row;
  };
  const drawLanes = () => {
    const lane = (name, ...rows) => lanes.append(make("div", "lane", make("div", "quiet", name), make("div", "", ...rows)));
    lane(story.origin_unix_us === null ? "time" : "UTC", axis("wide", 8), axis("narrow", 3));
    const outages = story.outages.map(([from, to], place) => ({ from, to, look: "outage", label: story.outage_labels[place] }));
    lane("outages", ...stacked(outages));

    const incident = ({ from, to, text, number, label }) => ({ from, to, look: "incident", number, label, title: text });
    const ids = story.nodes.map(node => node.id);
    for (const id of ids) {
      const terms = story.leaders.flatMap(([from, leader, term], place) => leader !== id ? []
        : [{ from, to: story.leader_ends[place], look: "leads", label: "leads", title: `${id} leads term ${term}` }]);
      lane(id, ...stacked([...terms, ...story.faults.filter(fault => fault.members.includes(id)).map(incident)]));
    }
    const general = story.faults.filter(fault => !fault.members.some(id => ids.includes(id)));
    if (general.length) lane("cluster", ...stacked(general.map(incident)));

    if (!story.writes.some(writes => writes.per_second > 0)) return;
    const most = story.writes.reduce((most, writes) => Math.max(most, writes.per_second), 1);
    const chart = svg("svg", { class: "chart", height: 40, "aria-hidden": true });
    for (const writes of story.writes) {
      const [from, to, height] = [seenAt(writes.from), seenAt(writes.to), 40 * writes.per_second / most];
      const column = svg("rect", { x: share(from), width: share(to - from), y: 40 - height, height, class: "writes" });
      column.append(svg("title", {}, `${writes.per_second.toFixed(0)} writes per second`));
      chart.append(column);
    }
    lane(`writes, up to ${most.toFixed(0)}/s`, chart);
  };

  const pause = () => {
    playing = 0;
    element("play").textContent = "Play";
  };
  const play = () => {
    if (playing) return pause(), show(now);
    if (now >= story.lasts_ms) now = 0;
    element("play").textContent = "Stop";
    playing = performance.now();
    const frame = time => {
      if (!playing) return;
      const passed = Math.max(time - playing, 0) * Number(element("speed").value);
      playing = time;
      if (now + passed >= story.lasts_ms) pause();
      show(now + passed);
      if (playing) requestAnimationFrame(frame);
    };
    requestAnimationFrame(frame);
  };
  const step = forward => {
    pause();
    const stops = story.events.filter(isTold).map(event => seenAt(event.us));
    const next = forward ? stops.find(at => at > now) : stops.findLast(at => at < now);
    show(next ?? (forward ? story.lasts_ms : 0));
  };
  const save = () => {
    const copy = picture.cloneNode(true);
    copy.setAttribute("xmlns", namespace);
    copy.prepend(svg("style", {}, document.querySelector("style").textContent));
    const link = document.createElement("a");
    link.href = URL.createObjectURL(new Blob([copy.outerHTML], { type: "image/svg+xml" }));
    link.download = `${story.name}-${clock(now).replace(":", "m")}s.svg`;
    link.click();
    URL.revokeObjectURL(link.href);
  };

  const asked = () => {
    const cluster = /us=([0-9]+)/.exec(location.hash);
    if (cluster) return seenAt(Number(cluster[1]));
    const found = /at=([0-9.]+)(ms|s)?/.exec(location.hash);
    return found ? Number(found[1]) * (found[2] === "ms" ? 1 : 1000) : null;
  };
  moment.max = story.lasts_ms;
  moment.addEventListener("input", () => { pause(); show(Number(moment.value)); });
  element("play").addEventListener("click", play);
  element("back").addEventListener("click", () => step(false));
  element("forward").addEventListener("click", () => step(true));
  element("save").addEventListener("click", save);
  element("routine").addEventListener("change", () => show(now));
  const follow = () => {
    pause();
    show(asked() ?? now);
    element("replay").scrollIntoView();
    element("play").focus({ preventScroll: true });
  };
  addEventListener("hashchange", follow);
  // A link to the moment that the address has already changes nothing by itself.
  addEventListener("click", event => {
    if (event.target.closest("a")?.hash === location.hash) follow();
  });
  addEventListener("keydown", event => {
    const isElsewhere = event.target.closest(event.key === " " ? "input, select, button" : "input, select") || event.ctrlKey || event.altKey || event.metaKey;
    const act = { ArrowLeft: () => step(false), ArrowRight: () => step(true), " ": play, Home: () => show(0), End: () => show(story.lasts_ms) }[event.key];
    if (isElsewhere || !act) return;
    event.preventDefault();
    act();
  });
  drawLanes();
  show(asked() ?? story.opens_ms);
})();
