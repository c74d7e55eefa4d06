// Apps, machines and volumes.

const app_link = name => "#/apps/" + encodeURIComponent(name);
const owner_in = name => name.includes("~") ? name.split("~")[0] : "";
const partition = mesh => ["Network partition suspected.",
                           `${mesh.asked} sees ${mesh.members.filter(m => m.state === "alive").length} of ${mesh.members_at_most} members.`];

function show_scope(heading, title, more) {
  if (!heading.firstChild) heading.append(element("b"), " ", element("span", "soft"));
  say(heading.firstChild, title);
  say(heading.lastChild, more);
}

/// Without a mesh, its parts are hidden.
function show_mesh_parts(mesh, failed_calls, is_job, is_shown) {
  for (const id of ["mesh", "members-box", "mesh-figures"]) $(id).hidden = !mesh;
  if (!mesh) return;
  if (!mesh.reached) mark(document.body, "unreached", true);
  show_mesh(mesh, is_job, is_shown);
  show_list("failed-calls", failed_calls, f => [function_name(f.function), time_of_day(f.at_ms), f.message]);
}

/// Offers the states and owners that the items have, and returns the items that match the address.
function filtered(at, items, state_of, texts_of) {
  const offer = (id, name, value_of, chosen) =>
    show_options($(id), [["", name], ...[...new Set(items.map(value_of))].filter(Boolean).sort(order.compare).map(value => [value, value])], chosen);
  const has_owners = at.view !== "machines" && items.some(item => owner_in(item.name));
  const owner_of = item => has_owners ? owner_in(item.name) || "no owner" : "";
  offer("state-filter", "All states", state_of, at.state);
  offer("owner-filter", "All owners", owner_of, at.owner);
  return items.filter(item => (!at.state || state_of(item) === at.state) && (!at.owner || owner_of(item) === at.owner) && has_words(at.q, ...texts_of(item)));
}

// ---- apps

const measured = (app, text) => app.traffic ? text(app.traffic) : "–";
const bound = ns => ns ? "≤ " + time(ns) : "–";
const has_grpc = app => Object.keys(app.traffic?.grpc_statuses || {}).length > 0;
const replicas_text = app => app.replicas.filter(r => r.state === "running").length + " of " + app.max;

function show_apps(all, at) {
  const rank = app => tones[app.state] === "bad" ? 0 : app.state === "idle" ? 2 : 1;
  const sorted = [...all.apps].sort((a, b) => rank(a) - rank(b) || order.compare(a.name, b.name));
  const apps = at.view === "apps" ? filtered(at, sorted, app => app.state, app => [app.name, app.program, ...app.gateways.map(g => g.url), ...app.hosts, ...app.models])
                                  : sorted.slice(0, 5);
  $("apps-box").hidden = at.view !== "apps" && !apps.length;
  const errors = (name, key) => ({name, text: app => measured(app, t => short(t[key])), state: app => app.traffic?.[key] && "failed"});
  show_table("apps", "App", [
    {name: "State", text: app => app.state, state: app => app.state},
    {name: "Replicas", text: replicas_text, is_optional: true},
    {name: "Req/s", text: app => measured(app, t => short(t.requests_per_second))},
    {name: "Median", text: app => measured(app, t => bound(t.p50_ns)), is_optional: true},
    {name: "p99", text: app => measured(app, t => bound(t.p99_ns)), is_optional: true},
    errors("5xx/s", "errors_per_second"),
    apps.some(has_grpc) && {...errors("gRPC errors/s", "grpc_errors_per_second"), is_optional: true},
  ], apps, app => ({title: app.name, link: app_link(app.name), beside: app.program, below: joined([app.gateways[0]?.url, ...app.hosts, ...app.models])}));
  say_if_empty("no-apps", apps, all.apps_refusal ? "Not shown: " + all.apps_refusal + "." : all.apps.length ? "No app matches." : "No apps yet. Start one with peerd deploy.");
  const known = all.apps.length + all.apps_left_out;
  say($("apps-note"), known > apps.length ? apps.length + " of " + many(known, "app") : "");
}

/// Returns the app's replicas, each with its processes from state.json if those are known. Local replicas share theirs.
function replicas_of(all, app) {
  const own = all.jobs.filter(job => job.id === "app:" + app.name || job.id.startsWith(`app:${app.name}:`));
  const replicas = app.replicas.map(r => ({...r, live: own.find(job => job.id === r.id) || own.find(job => job.id === "app:" + app.name)}));
  const others = own.filter(job => job.state === "queued" || !replicas.length).filter(job => !replicas.some(r => r.live === job));
  return [...replicas, ...others.map(live => ({id: live.id, state: live.state, live}))];
}

/// Returns the processes of the replica to show below.
function show_app(all, app) {
  const traffic = app.traffic, model = all.language_models.find(m => m.name === app.name);
  show_scope($("app-name"), "App " + app.name, app.program + ", build " + app.build);
  if (app.failure) show_trouble("trouble", app.state === "running" ? "Its last failure:" : "The app is " + app.state + ":", app.failure);
  show_figures($("app-figures"), [
    {name: "State", value: app.state, state: app.state},
    {name: "Median", value: measured(app, t => bound(t.p50_ns))},
    {name: "p99", value: measured(app, t => bound(t.p99_ns))},
    {name: "5xx per second", value: measured(app, t => short(t.errors_per_second)), state: traffic?.errors_per_second && "failed"},
    has_grpc(app) && {name: "gRPC errors/s", value: short(traffic.grpc_errors_per_second), state: traffic.grpc_errors_per_second && "failed"},
    model && {name: "Tokens/s", value: short(model.tokens_per_second)},
    model && {name: "First token", value: time(model.first_token_ns)},
    {name: "Requests per second", value: measured(app, t => short(t.requests_per_second)), curve: traffic?.curve || []}]);
  show_list("addresses", app.gateways, g => [g.url, g.machine, joined([...app.hosts, ...app.models.map(name => "model " + name)])]);
  const counts = (protocol, by_code) => Object.entries(by_code || {}).map(([code, n]) => [protocol + " " + code, whole.format(n), ""]);
  show_list("statuses", [...counts("HTTP", traffic?.statuses), ...counts("gRPC", traffic?.grpc_statuses)], line => line);
  const replicas = replicas_of(all, app), chosen = (replicas.find(r => r.live?.state === "running") || replicas.find(r => r.live))?.live;
  show_table("replicas", "Replica", [
    {name: "State", text: r => r.state, state: r => r.state},
    {name: "CPU", text: r => cpu(r.live?.cpu_cores ?? null)},
    {name: "Memory", text: r => size(r.live?.resident_bytes)},
  ], replicas, r => ({title: r.id, key: r.id + !r.live, link: r.live && job_link(r.live.id), is_chosen: !!chosen && r.live === chosen,
                      below: r.machine ? `${r.machine}, build ${r.build}` : r.state === "queued" ? r.live.mesh.why_not : ""}));
  say_if_empty("no-replicas", replicas, "No replica is running.");
  return chosen;
}

// ---- machines

function show_shares(box, {offered, reserved}, suffix = "") {
  const memory = mib => mib ? size(mib * 2 ** 20) : "0";
  const taken = new Map(Object.entries(reserved.resources));
  const shares = [["CPUs", reserved.cpus, offered.cpus], ["GPUs", reserved.gpus, offered.gpus], ["Memory", reserved.memory_mib, offered.memory_mib, memory],
                  ...Object.entries(offered.resources).map(([name, n]) => [name, taken.get(name) || 0, n])].filter(share => share[2]);
  each(box, shares, share => share[0], ([name]) => {
    const row = element("div", "share");
    row.append(element("span", "cut", name + suffix), element("span", "bar"), element("span"));
    return row;
  }, (row, [, used, all, text = String]) => {
    row.children[1].style.setProperty("--taken", 100 * used / all + "%");
    say(row.lastChild, text(used) + " of " + text(all));
  });
}

function show_summaries(all) {
  $("capacity").parentElement.hidden = !all.capacity.length;
  each($("capacity"), all.capacity.sort((a, b) => order.compare(a.daemon, b.daemon)), d => d.id, line_of, (item, daemon) => {
    say(item.firstChild.firstChild, daemon.daemon);
    const has_fault = all.faults.some(each => each.id === daemon.id && each.fault);
    say(item.firstChild.lastChild, has_fault ? "takes no jobs" : "");
    colour(item.firstChild.lastChild, has_fault && "failed");
    show_shares(item.lastChild, daemon);
  });
  show_list("schedules", all.schedules, s => [s.name, s.last_state, `${s.cron} (${s.zone}), next on ${date_and_time(s.next_ms)}` + (s.last_job && ", last job " + s.last_job)]);
  show_list("ended", all.ended_jobs.filter(j => tones[j.outcome] === "bad").slice(0, 3), j => [j.id, j.outcome, date_and_time(j.at_ms) + ", " + j.reason]);
}

function show_machines(all, at) {
  const state_of = m => is_here(m) && all.faults.some(each => each.id === m.id && each.fault) ? "faulty" : m.state;
  const shown = at.view !== "machines" ? all.members
    : filtered(at, all.members, state_of, m => [m.name, m.address, ...Object.entries(m.labels).filter(([k]) => !own_labels.test(k)).map(([k, v]) => k + "=" + v)]);
  if (all.members.length && !shown.length) say($("notice"), "No machine matches.");
  show_scope($("scope"), "Cluster", "its members, with the jobs that they host");
  say($("job-notice"), "");
  for (const id of ["job-figures", "tasks-box", "processes-box", "log-box"]) $(id).hidden = true;
  for (const id of ["request", "failures", "steps"]) show_list(id, [], line => line);
  show_mesh_parts(all, all.failed_calls, false, m => shown.includes(m));
}

// ---- volumes

/// `list`: of volumes.json.
function show_volumes(all, list, at) {
  const latest_first = (list.volumes || []).filter(v => v.version !== 0).sort((a, b) => (b.changed_ms || 0) - (a.changed_ms || 0));
  const volumes = filtered(at, latest_first, () => "", v => [v.name, v.storage, v.by || ""]);
  const known = (name, text, is_optional, is_text) => ({name, is_optional, is_text, text: v => v.version ? text(v) : "–"});
  show_table("volumes", "Volume", [
    known("Files", v => whole.format(v.files), true), known("Size", v => v.bytes === 0 ? "0 B" : size(v.bytes)), known("Version", v => v.version, true),
    known("Changed", v => v.changed_ms ? span(all.at_ms - v.changed_ms) + " ago" : "–"), known("By", v => v.by || "–", true, true),
    {name: "Storage", text: v => v.storage, is_optional: true, is_text: true},
  ], volumes, v => ({title: v.name, key: v.name + "\n" + v.storage, below: v.failure ? "It cannot be read: " + v.failure : v.version ? "" : "Reading…"}));
  say_if_empty("no-volumes", volumes, list.refusal ? "Not shown: " + list.refusal + "." : !list.volumes ? "Reading the storage…"
                                      : latest_first.length ? "No volume matches." : "No volumes yet. Make one with peerd volume put.");
  say($("volumes-note"), list.left_out ? "only the first " + whole.format(list.volumes.length) + "; peerd volume list has all" : "");
  if (list.warnings?.length) say($("notice"), list.warnings.join("; "));
}

