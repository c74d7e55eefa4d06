// The members, calls and actors of a mesh, which is the cluster or one job.

const missing = {thread: "a thread", resources: "resources", slot: "a link"};
/// Daemons tell each other about themselves with these.
const own_labels = /^covey\.|^(authority|deploy|state|volume-format)$/;
const words = {alive: "", suspect: "does not answer", lost: "lost", left: "left"};

function show_member(card, m, now) {
  const part = name => card.querySelector(name);
  const gone = m.state === "lost" || m.state === "left";
  for (const state of ["suspect", "lost", "left"]) mark(card, state, m.state === state);
  mark(card, "fresh", m.state === "lost" && m.state_ms < 5000);
  mark(card, "old", m.state === "lost" && m.state_ms > 120000);
  say(part(".name-of"), m.name || m.id);
  part(".name-of").title = m.name + " " + m.id;
  say(part(".address"), m.use?.host ? m.use.host + ", pid " + m.use.pid : m.address);
  part(".address").title = m.address;
  const state = words[m.state] || (m.use ? "CPU " + cpu(m.use.cpu_cores)
                                       : "load " + percent(m.load.cores) + (m.load.queue ? ", queue " + percent(m.load.queue) : ""));
  say(part(".state"), state);
  part(".state").title = gone ? "" : m.use ? "100 % is one core" : "Calls being served relative to its threads; the rest are queued";
  say(part(".rate"), gone ? span(m.state_ms) + " ago" : short(m.calls_per_second) + " calls/s");
  const has = [many(m.threads, "thread")];
  if (m.gpus) has.push(many(m.gpus, "GPU") + (m.load.gpus ? ", " + percent(m.load.gpus) + " taken" : ""));
  if (m.use) has.push(size(m.use.resident_bytes) + " resident");
  if (m.use?.object_bytes) has.push(size(m.use.object_bytes) + " of objects");
  if (m.memory_mib && !gone && (!m.use || m.load.memory)) has.push((m.memory_mib >= 1024 ? +(m.memory_mib / 1024).toFixed(1) + " GiB" : m.memory_mib + " MiB")
                             + (m.load.memory ? ", " + percent(m.load.memory) + " taken" : ""));
  say(part(".has"), has.map(part => part.replaceAll(" ", "\u00a0")).join(" · "));
  const [line, area] = curve(calm(levels(m.load_curve)), 15, points_of(now));
  const queue = calm(levels(m.queue_curve));
  const svg = part("svg");
  svg.setAttribute("viewBox", `0 0 ${points_of(now) - 1} 100`);
  svg.setAttribute("aria-label", "load: " + percent(m.load.cores));
  part(".ground").setAttribute("d", `M0 100H${points_of(now) - 1}`);
  part(".curve").setAttribute("d", line);
  part(".area").setAttribute("d", area);
  part(".behind").setAttribute("d", queue.some(v => v) ? curve(queue, 15, points_of(now))[0] : "");
  const health = now.faults?.find(each => each.id === m.id && !gone);
  mark(card, "faulty", !!health?.fault);
  each(part(".problems"), health ? [["fault", health.fault && "It takes no jobs: " + health.fault], ...health.limits.map(text => ["limit", text])].filter(p => p[1]) : [],
       p => p[1], p => element("div", ...p), () => {});
  const capacity = route().view === "machines" && now.capacity?.find(each => each.id === m.id && !gone);
  part(".shares").hidden = !capacity;
  if (capacity) show_shares(part(".shares"), capacity, " reserved");
  const tags = [...(m.role === "main" ? ["main"] : []), ...(m.flaky && !gone ? ["flaky"] : []),
                ...(m.unreachable && !gone ? ["reachable by TCP only"] : []), ...Object.entries(m.labels).filter(([k]) => !own_labels.test(k)).map(([k, v]) => k + "=" + v),
                ...Object.entries(m.resources).map(([k, n]) => whole.format(n) + " " + k)];
  each(part(".tags"), tags, t => t, t => element("span", "tag cut", t), () => {});
}

function show_row(row, f) {
  const failed = Object.values(f.errors).reduce((a, b) => a + b, 0);
  const kinds = Object.entries(f.errors).map(([what, n]) => what.replaceAll("_", " ") + " " + whole.format(n)).join(", ");
  const cells = [null, whole.format(f.calls), short(f.per_second), failed ? whole.format(failed) : "–", time(f.p50_ns), time(f.p99_ns), time(f.longest_ns)];
  cells.forEach((text, i) => i && say(row.children[i], text));
  mark(row.children[3], "bad", failed > 0);
  say(row.firstChild.firstChild, function_name(f.function));
  say(row.firstChild.lastChild, kinds);
}

/// Shows the cluster's own members, or the peers of a job. Only those for which `is_shown` holds get a card.
function show_mesh(now, is_job, is_shown = () => true) {
  const members = now.members.sort((a, b) => order.compare(a.name, b.name) || order.compare(a.id, b.id));
  const here = members.filter(is_here);
  const lost = members.filter(m => m.state === "lost").length;
  const sum = what => here.reduce((n, m) => n + what(m), 0);
  const threads = sum(m => m.threads), gpus = sum(m => m.gpus);
  const [cores, resident, objects] = ["cpu_cores", "resident_bytes", "object_bytes"].map(what => total(here, what));
  // Who made a call that is served elsewhere waits, too, but for nothing that is missing.
  const waiting = now.waiting.filter(w => w.for !== "answer").sort((a, b) => b.longest_ns - a.longest_ns);
  show_figures($("mesh-figures"), [
    {name: is_job ? "Peers" : "Members", value: whole.format(here.length + now.members_left_out), more: lost ? lost + " lost" : ""},
    {name: "Threads", value: whole.format(threads), more: threads ? percent(sum(m => m.threads * m.load.cores) / threads) + " busy" : ""},
    !is_job && cores !== null && {name: "CPU", value: cpu(cores)},
    !is_job && resident && {name: "Memory", value: size(resident)},
    objects && {name: "Objects", id: "objects", value: size(objects)},
    gpus && {name: "GPUs", value: whole.format(gpus), more: percent(sum(m => m.gpus * m.load.gpus) / gpus) + " taken"},
    {name: "Longest wait", value: waiting.length ? time(waiting[0].longest_ns) : "none", more: waiting.length ? "for " + missing[waiting[0].for] : ""},
    {name: "Calls per second", value: short(now.calls_per_second), curve: now.calls_curve}]);

  say($("members-title"), is_job ? "Peers" : "Members");
  say($("reach"), "curves: load over the last " + span(now.sample_ms * points_of(now))
      + (now.members_left_out ? "; " + many(now.members_left_out, "more member is", "more members are") + " not shown" : ""));
  mark(document.body, "dense", members.length > 48);
  each($("members"), members.filter(is_shown), m => m.id, () => $("member-form").content.firstElementChild.cloneNode(true), (card, m) => show_member(card, m, now));

  const calls = now.calls.filter(f => $("own").checked || !f.is_own || step_wrapper.test(f.function));
  $("no-calls").hidden = calls.length > 0;
  $("calls-table").hidden = !calls.length;
  each($("calls"), calls, f => f.function, () => {
    const row = element("tr");
    for (let i = 0; i < 7; ++i) row.append(element("td", i === 4 || i === 6 ? "optional" : ""));
    row.firstChild.append(element("div"), element("div", "soft small"));
    return row;
  }, show_row);

  $("no-waiting").hidden = waiting.length > 0;
  each($("waiting"), waiting, w => [w.member, w.function, w.why].join("\n"), line_of,
       (item, w) => fill(item, w.function, (w.calls > 1 ? whole.format(w.calls) + " × " : "") + (w.longest_ns ? time(w.longest_ns) : ""), w.why + ", says " + w.member));
  $("serving").hidden = now.deployments.length === 0;
  each($("deployments"), now.deployments, d => d.name, line_of,
       (item, d) => fill(item, d.name, many(d.instances, "instance"),
                         [short(d.requests_per_second) + " requests/s", d.errors_per_second && short(d.errors_per_second) + " errors/s",
                          d.p50_ns && "p50 ≤ " + time(d.p50_ns), d.p99_ns && "p99 ≤ " + time(d.p99_ns),
                          d.batch_size && "mean batch " + d.batch_size.toFixed(1)].filter(Boolean).join(", ")));
  $("generating").hidden = now.language_models.length === 0;
  each($("language-models"), now.language_models, m => m.name, line_of,
       (item, m) => fill(item, m.name, short(m.tokens_per_second) + " tokens/s",
                         [m.first_token_ns && "first token after " + time(m.first_token_ns),
                          m.stream_tokens_per_second && short(m.stream_tokens_per_second) + " tokens/s per stream"].filter(Boolean).join(", ")));
  $("no-actors").hidden = now.actors.length > 0;
  each($("actors"), now.actors.sort((a, b) => order.compare(a.name, b.name)), a => a.name + "\n" + a.peer, line_of,
       (item, a) => fill(item, a.name, "at " + a.peer_name,
                         a.class + (a.replicas ? ", " + many(a.replicas, "replica") : "") + (a.starts > 1 ? ", begun " + many(a.starts, "time") : "")));
  const happened = {joined: ["joined", "good"], back: ["is back", "good"], answers: ["answers again", "good"], suspect: ["does not answer", "suspect"],
                    lost: ["was lost", "lost"], left: ["left", "soft"]};
  $("no-events").hidden = now.events.length > 0;
  each($("events"), [...now.events].reverse(), e => [Math.round(e.at_ms / 100), e.what, e.name].join(), e => {
    const item = element("li");
    item.append(element("span", "dot " + happened[e.what][1] + "-event"), element("span", "name", (e.name) + " " + happened[e.what][0]),
                element("time", "soft small", time_of_day(e.at_ms)));
    item.lastChild.style.marginLeft = "auto";
    return item;
  }, () => {});
}

