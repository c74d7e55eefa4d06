// Addresses, polling, and which view is shown.

const poll_ms = 1000, answer_ms = 5000;
const views = {overview: "Overview", jobs: "Jobs", apps: "Apps", machines: "Machines", volumes: "Volumes"};
const single = {jobs: "job", apps: "app"};

/// Reads "#/VIEW/NAME?FILTERS".
function route() {
  const [path, query] = location.hash.split(/\?(.*)/);
  const [, given, encoded = ""] = path.split("/"), filters = new URLSearchParams(query);
  const tab = Object.hasOwn(views, given) ? given : "overview", name = new URLSearchParams("name=" + encoded).get("name");
  const [q, state, owner, offset] = ["q", "state", "owner", "offset"].map(key => filters.get(key) || "");
  const task = /^\d{1,9}$/.test(filters.get("task")) ? String(+filters.get("task")) : "";
  return {tab, view: name && single[tab] || tab, name, task, q: q.slice(0, 50), state, owner, offset: /^\d{1,9}$/.test(offset) ? offset : "", is_filtered: !!(q || state || owner)};
}
const query_of = ({q, state, owner, offset}) => String(new URLSearchParams(Object.entries({q, state, owner, offset}).filter(([, value]) => value)));

function set_filters(changes) {
  const at = route(), query = query_of({...at, offset: "", ...changes});
  history.replaceState(null, "", "#/" + at.tab + (query && "?" + query));
  ask();
}

// ---- The token is in the fragment, which is never sent. Unlike a cookie, this storage is not shared with the host's other ports.

let token = "";
function take_token() {
  const given = /^#token=([!-~]+?),?$/.exec(location.hash)?.[1];  // the printed address has a comma after it
  try {
    if (given) localStorage.setItem("token", given);
    token = localStorage.getItem("token") || token;
  } catch {
    // The browser keeps nothing, so the token lasts as long as the page.
  }
  if (!given) return;
  token = given;
  history.replaceState(null, "", "#/");
}

// ---- showing

/// The overview shows the first running job, or else the cluster.
const featured_job = (all, list) => list.jobs.find(job => job.state === "running" || !all.has_mesh);

function show_view(at, all, more) {
  const live = id => all.jobs.find(job => job.id === id);
  const show_detail = (row, processes) => {
    $("detail").hidden = !row && !processes;
    if (row || processes) show_job(all, row, processes, at);
  };
  $("detail").hidden = at.view !== "overview" && at.view !== "machines";
  if (at.view === "overview") {
    const job = featured_job(all, more);
    show_jobs(all, more, at, job?.id);
    show_apps(all, at);
    show_summaries(all);
    if (job || !all.has_mesh) show_detail(job, job && live(job.id)); else show_machines(all, at);
  } else if (at.view === "jobs") {
    show_jobs(all, more, at);
  } else if (at.view === "job") {
    show_detail(more, live(at.name));
    if ($("detail").hidden) say($("notice"), `No job ${at.name} is known.`);
  } else if (at.view === "apps") {
    show_apps(all, at);
  } else if (at.view === "app") {
    const app = all.apps.find(each => each.name === at.name);
    $("app-name").parentElement.hidden = !app;
    if (app) show_detail(null, show_app(all, app));
    else say($("notice"), all.apps_refusal ? "Not shown: " + all.apps_refusal + "." : `No app ${at.name} is known.`);
    $("job-figures").hidden = true;  // the list of replicas has them
  } else if (at.view === "machines") {
    $("detail").hidden = !all.has_mesh;
    if (all.has_mesh) show_machines(all, at); else say($("notice"), "This dashboard shows only the jobs of this host. Give it the --address of a cluster.");
  } else {
    show_volumes(all, more, at);
  }
}

/// `more`: the answer to `request_of(at)`.
function show(at, all, more) {
  say($("cluster"), all.has_mesh ? all.cluster : "This host");
  say($("asked"), !all.has_mesh ? "" : all.asked ? "as " + all.asked + (all.reached ? " sees it" : " saw it") : "asking " + all.address);
  $("viewer").hidden = !all.viewer.name;
  say($("viewer"), all.viewer.name + (all.viewer.is_user ? ": own work only" : ""));
  document.title = joined([at.name || views[at.tab], $("cluster").textContent], " – ");
  for (const link of $("views").children) link.ariaCurrent = link.dataset.view === at.tab ? "page" : null;
  for (const part of document.querySelectorAll("[data-views]")) part.hidden = !part.dataset.views.split(" ").includes(at.view);
  $("filters").hidden = at.view !== at.tab || at.view === "overview";
  $("search").placeholder = "Search " + at.tab;
  if ($("search").value !== at.q) $("search").value = at.q;
  say($("notice"), all.records_failure && all.reached ? "The records cannot be read, so the list of jobs may be out of date: " + all.records_failure : "");
  for (const id of ["trouble", "job-trouble"]) show_trouble(id, "");
  const is_cut_off = all.has_mesh && !all.reached, age_ms = Date.now() - news_at;
  mark(document.body, "unreached", is_cut_off);
  show_view(at, all, more);
  if (is_cut_off) show_trouble("trouble", "No member answers:", all.why_not);
  else if (all.split_suspected) show_trouble("trouble", ...partition(all));
  say($("live"), is_cut_off ? "no answer for " + span(all.reached_ms) : age_ms > 4000 ? "last update " + span(age_ms) + " ago" : "live");
  mark($("live"), "bad", is_cut_off);
}

// ---- asking

function request_of(at) {
  return {overview: "jobs.json", jobs: "jobs.json?" + query_of(at), job: "job.json?id=" + encodeURIComponent(at.name) + (at.task && "&task=" + at.task),
          volumes: "volumes.json"}[at.view];
}

async function get(path, signal) {
  const answer = await fetch(path, {signal, cache: "no-store", headers: token ? {Authorization: "Bearer " + token} : {}});
  if (!answer.ok) throw Object.assign(new Error(answer.status + " " + answer.statusText), {status: answer.status});
  return answer.json();
}

let last_at_ms = 0, news_at = 0, next_poll = 0, asking = null;
/// Replaces a request that is in flight, whose address may be an earlier one.
async function ask() {
  clearTimeout(next_poll);
  asking?.abort();
  const own = asking = new AbortController(), at = route(), path = request_of(at);
  const timer = setTimeout(() => own.abort(), answer_ms);
  let answers = null;
  try {
    answers = await Promise.all([get("state.json", own.signal), path && get(path, own.signal)]);
  } catch (e) {
    if (asking !== own) return;
    const is_refused = e.status === 401;
    say($("live"), is_refused ? "no token" : "dashboard ended");
    mark($("live"), "bad", true);
    mark(document.body, "unreached", true);
    if (is_refused) show_trouble("trouble", "This dashboard needs its token.", "Open the address that peerd dashboard has printed, or end this one with #token= and the text of its --token-file.");
    else show_trouble("trouble", "The dashboard itself does not answer.", "Check that peerd dashboard is running. This page reconnects automatically.");
  } finally {
    clearTimeout(timer);
  }
  if (asking !== own) return;
  next_poll = setTimeout(ask, document.hidden ? 5 * poll_ms : poll_ms);
  if (!answers) return;
  if (answers[0].at_ms !== last_at_ms) news_at = Date.now();
  last_at_ms = answers[0].at_ms;
  show(at, ...answers);
}

for (const [view, name] of Object.entries(views)) {
  const link = $("views").appendChild(Object.assign(element("a", "", name), {href: view === "overview" ? "#/" : "#/" + view}));
  link.dataset.view = view;
}
$("own").addEventListener("change", ask);
$("search").addEventListener("input", () => set_filters({q: $("search").value}));
for (const key of ["state", "owner"]) $(key + "-filter").addEventListener("change", event => set_filters({[key]: event.target.value}));
for (const id of ["previous", "next"]) $(id).addEventListener("click", () => { set_filters({offset: $(id).dataset.offset}); scrollTo(0, 0); });
addEventListener("hashchange", () => { take_token(); follows_log = true; if (!route().task) scrollTo(0, 0); ask(); });
take_token();
ask();
