<?xml version="1.0" encoding="UTF-8"?>
<testsuite name="all" tests="6" failures="2" errors="2" skipped="1" time="74.074">
  <testcase classname="drill" name="drill | held" time="12.346"/>
  <testcase classname="drill" name="drill | refused" time="12.346">
    <skipped type="refused" message="a reason with *stars* &amp; &lt;signs&gt;">REFUSED drill | refused: a reason with *stars* &amp; &lt;signs&gt;
  Not observed from 11s to 12s: the console itself did not run for 1s
  probe shop: 9 of 10 runs succeeded (90%); longest failure: 1.0s; slowest success: 20ms
  cluster: demo (context staging), 3 raft-tui nodes, in-process
  kill &lt;whoever&gt; leads (crash n1, 5s)
    proved   n1 was down
    FAILED   leaders == 1 within 2s: 0 after 2.1s
    ok       in_sync == all: 3 after 800ms
    worst    no leader, 2 of 3 nodes up, writes stalled for 700ms: *nobody* leads
    metric   p99: 9.0ms to 700ms, 12ms at the end
    outage   writes stopped 465ms (detect 400ms, elect 50ms, first commit 15ms), as the members reported it; the drill's clients needed 700ms to write again
    load     the clients sent 70 of the requested 100 requests per second, because each waits for its answer
  forecasts: 1 right, 0 wrong, 0 undecided
  alert: detected after 1.2s: CRITICAL &lt;no leader&gt;
  clients: ok 500, failed 1, unknown 2, linearizable; lost writes: 0
  safety: 12,345 checks covering 3 of 3 nodes
  advice: add one (4 voters need 3)</skipped>
  </testcase>
  <testcase classname="drill" name="drill | inconclusive" time="12.346">
    <error type="inconclusive" message="a reason with *stars* &amp; &lt;signs&gt;">INCONCLUSIVE drill | inconclusive: a reason with *stars* &amp; &lt;signs&gt;
  WARNING: `crash n1` may still be active
  Not observed from 11s to 12s: the console itself did not run for 1s
  probe shop: 9 of 10 runs succeeded (90%); longest failure: 1.0s; slowest success: 20ms
  cluster: demo (context staging), 3 raft-tui nodes, in-process
  kill &lt;whoever&gt; leads (crash n1, 5s)
    proved   n1 was down
    FAILED   leaders == 1 within 2s: 0 after 2.1s
    ok       in_sync == all: 3 after 800ms
    worst    no leader, 2 of 3 nodes up, writes stalled for 700ms: *nobody* leads
    metric   p99: 9.0ms to 700ms, 12ms at the end
    outage   writes stopped 465ms (detect 400ms, elect 50ms, first commit 15ms), as the members reported it; the drill's clients needed 700ms to write again
    load     the clients sent 70 of the requested 100 requests per second, because each waits for its answer
  forecasts: 1 right, 0 wrong, 0 undecided
  alert: detected after 1.2s: CRITICAL &lt;no leader&gt;
  clients: ok 500, failed 1, unknown 2, linearizable; lost writes: 0
  safety: 12,345 checks covering 3 of 3 nodes
  advice: add one (4 voters need 3)</error>
  </testcase>
  <testcase classname="drill" name="drill | aborted" time="12.346">
    <failure type="aborted" message="a reason with *stars* &amp; &lt;signs&gt;">ABORTED drill | aborted: a reason with *stars* &amp; &lt;signs&gt;
  Not observed from 11s to 12s: the console itself did not run for 1s
  probe shop: 9 of 10 runs succeeded (90%); longest failure: 1.0s; slowest success: 20ms
  cluster: demo (context staging), 3 raft-tui nodes, in-process
  kill &lt;whoever&gt; leads (crash n1, 5s)
    proved   n1 was down
    FAILED   leaders == 1 within 2s: 0 after 2.1s
    ok       in_sync == all: 3 after 800ms
    worst    no leader, 2 of 3 nodes up, writes stalled for 700ms: *nobody* leads
    metric   p99: 9.0ms to 700ms, 12ms at the end
    outage   writes stopped 465ms (detect 400ms, elect 50ms, first commit 15ms), as the members reported it; the drill's clients needed 700ms to write again
    load     the clients sent 70 of the requested 100 requests per second, because each waits for its answer
  steady state after the drill
    ok       leaders == 1: 1
  forecasts: 1 right, 0 wrong, 0 undecided
  alert: detected after 1.2s: CRITICAL &lt;no leader&gt;
  clients: ok 500, failed 1, unknown 2, linearizable; lost writes: 0
  safety: 12,345 checks covering 3 of 3 nodes
  advice: add one (4 voters need 3)</failure>
  </testcase>
  <testcase classname="drill" name="drill | broke" time="12.346">
    <failure type="broke" message="a reason with *stars* &amp; &lt;signs&gt;">BROKE drill | broke: a reason with *stars* &amp; &lt;signs&gt;
  Not observed from 11s to 12s: the console itself did not run for 1s
  probe shop: 9 of 10 runs succeeded (90%); longest failure: 1.0s; slowest success: 20ms
  cluster: demo (context staging), 3 raft-tui nodes, in-process
  kill &lt;whoever&gt; leads (crash n1, 5s)
    proved   n1 was down
    FAILED   leaders == 1 within 2s: 0 after 2.1s
    ok       in_sync == all: 3 after 800ms
    worst    no leader, 2 of 3 nodes up, writes stalled for 700ms: *nobody* leads
    metric   p99: 9.0ms to 700ms, 12ms at the end
    outage   writes stopped 465ms (detect 400ms, elect 50ms, first commit 15ms), as the members reported it; the drill's clients needed 700ms to write again
    load     the clients sent 70 of the requested 100 requests per second, because each waits for its answer
  steady state after the drill
    FAILED   leaders == 1: 1
  forecasts: 1 right, 0 wrong, 0 undecided
  alert: not detected within 10s
  clients: ok 500, failed 1, unknown 2, linearizable; lost writes: 0
  safety: 12,345 checks covering 3 of 3 nodes
  advice: add one (4 voters need 3)</failure>
  </testcase>
  <testcase classname="drill" name="drill | violated" time="12.346">
    <error type="violated" message="a reason with *stars* &amp; &lt;signs&gt;">VIOLATED drill | violated: a reason with *stars* &amp; &lt;signs&gt;
  Not observed from 11s to 12s: the console itself did not run for 1s
  probe shop: 9 of 10 runs succeeded (90%); longest failure: 1.0s; slowest success: 20ms
  cluster: demo (context staging), 3 raft-tui nodes, in-process
  kill &lt;whoever&gt; leads (crash n1, 5s)
    proved   n1 was down
    FAILED   leaders == 1 within 2s: 0 after 2.1s
    ok       in_sync == all: 3 after 800ms
    worst    no leader, 2 of 3 nodes up, writes stalled for 700ms: *nobody* leads
    metric   p99: 9.0ms to 700ms, 12ms at the end
    outage   writes stopped 465ms (detect 400ms, elect 50ms, first commit 15ms), as the members reported it; the drill's clients needed 700ms to write again
    load     the clients sent 70 of the requested 100 requests per second, because each waits for its answer
  forecasts: 1 right, 0 wrong, 0 undecided
  alert: detected after 1.2s: CRITICAL &lt;no leader&gt;
  clients: ok 500, failed 1, unknown 2, NOT linearizable; lost writes: 0
  safety: 12,345 checks covering 3 of 3 nodes
  advice: add one (4 voters need 3)</error>
  </testcase>
</testsuite>
