// The list of jobs, and one job.

const job_link = id => "#/jobs/" + encodeURIComponent(id);
const is_active = job => job.state === "running" || job.state === "queued";
const tasks_text = t => joined([`${whole.format(t.succeeded)} of ${many(t.total, "task")} done`, t.failed && whole.format(t.failed) + " failed",
                                t.running && whole.format(t.running) + " running"]);
const money = cost => cost ? cost.toFixed(cost < 1 ? 4 : 2) : "–";

function job_time(job, now_ms) {
  if (job.state === "running") return "for " + span(now_ms - (job.started_ms || job.since_ms));
  return job.state === "queued" ? "for " + span(now_ms - job.since_ms) : job.ended_ms ? span(now_ms - job.ended_ms) + " ago" : "–";
}

/// The overview has the first active jobs, and a few that have ended.
function first_jobs(jobs) {
  const active = jobs.filter(is_active).slice(0, 10);
  return [...active, ...jobs.filter(job => !is_active(job)).slice(0, Math.max(3, 6 - active.length))];
}

/// `list`: of jobs.json.
function show_jobs(all, list, at, chosen) {
  const is_whole = at.view === "jobs", jobs = is_whole ? list.jobs : first_jobs(list.jobs);
  const followed = new Map(all.jobs.map(job => [job.id, job]));
  const live = (job, text) => job.state === "running" && followed.has(job.id) ? text(followed.get(job.id)) : "–";
  const failures = job => followed.get(job.id)?.failure_count;
  const remark = job => job.state === "running" ? failures(job) && many(failures(job), "failure") : job.state !== "succeeded" && job.reason;
  const states = ["running", "queued", "succeeded", "failed", "stopped", "suspended"], count = state => list.states[state] || 0;
  const jobs_in_all = Object.values(list.states).reduce((a, b) => a + b, 0), active = count("running") + count("queued");
  show_table("jobs", "Job", [
    list.owners.length > 1 && {name: "Owner", text: job => job.owner, is_optional: true, is_text: true},
    {name: "State", text: job => job.state, state: job => job.state},
    {name: "Time", text: job => job_time(job, all.at_ms), is_optional: true},
    {name: "CPU", text: job => live(job, j => cpu(j.cpu_cores))},
    {name: "Memory", text: job => live(job, j => size(j.resident_bytes)), is_optional: true},
    all.jobs.some(j => j.state === "running" && j.has_mesh) &&
      {name: "Calls/s", text: job => live(job, j => j.mesh.reached ? short(j.mesh.calls_per_second) : "–"), is_optional: true},
    jobs.some(job => job.cost) && {name: "Cost", text: job => money(job.cost), is_optional: true},
  ], jobs, job => ({
    title: job.id, link: job_link(job.id), beside: job.program, tasks: job.tasks, is_chosen: job.id === chosen,
    below: joined([job.tasks && tasks_text(job.tasks), remark(job)], "; ")}));
  say_if_empty("no-jobs", jobs, is_whole && at.is_filtered ? "No job matches." : "No jobs yet. Start one with peerd submit or peerd run.");
  say($("jobs-note"), joined(states.map(state => count(state) && whole.format(count(state)) + " " + state)));
  $("pager").hidden = !is_whole || list.total <= list.page_rows;
  if (!is_whole) return;
  say($("page-note"), `${whole.format(list.offset + 1)}–${whole.format(list.offset + jobs.length)} of ${whole.format(list.total)}`);
  for (const [id, offset] of [["previous", Math.max(0, list.offset - list.page_rows)], ["next", list.offset + list.page_rows]]) {
    $(id).disabled = offset === list.offset || offset >= list.total;
    $(id).dataset.offset = offset || "";
  }
  const option = (value, text, n) => [value, `${text} (${whole.format(n)})`];
  show_options($("state-filter"), [option("", "All states", jobs_in_all), option("active", "active", active), option("ended", "ended", jobs_in_all - active),
                                   ...states.map(state => option(state, state, count(state)))], at.state);
  show_options($("owner-filter"), [["", "All owners"], ...list.owners.map(owner => [owner, owner])], at.owner);
}

let follows_log = true;
$("log").addEventListener("scroll", ({target: box}) => { follows_log = box.scrollHeight - box.scrollTop - box.clientHeight < 8; });

/// `row`: of job.json, or null for the processes of an app. `live`: of state.json, which has only recent jobs.
/// `task`: the number of the only task to show, or empty.
function show_log(row, live, is_array, task) {
  const of_task = row?.task_logs?.[task]?.map(text => ({peer: task, text}));
  const lines = task ? of_task || [] : row?.log?.length ? row.log : live?.log || [];
  const box = $("log");
  const refusal = live?.log_refusal || row?.log_note;
  say($("log-note"), joined([task ? "the latest lines of task " + task : `the latest lines, by ${is_array ? "task" : "peer"} number`, row?.log?.length && row.log_note], "; "));
  say_if_empty("no-log", lines, refusal ? "Not shown: " + refusal + "." : task ? (of_task ? "It has printed nothing." : "Reading the log…")
                                : row?.exit_code == null ? "No output yet. A main peer that has a terminal prints there."
                                : row.log ? "It has printed nothing." : "Reading the log…");
  box.hidden = !lines.length;
  each(box, lines, line => JSON.stringify(line), line => {
    const made = element("div", line.is_error ? "error" : "");
    const text = line.text.replace(/\x1b\[[0-9;?]*[A-Za-z]/g, "");
    made.append(element("span", "soft optional", line.at_ms ? time_of_day(line.at_ms) : ""), element("span", "soft", "[" + line.peer + "]"), element("span", "", text));
    return made;
  }, () => {});
  if (follows_log) box.scrollTop = box.scrollHeight;
}

function show_request(row) {
  const wanted = row?.requested, pairs = all => Object.entries(all).map(([name, value]) => name + "=" + value);
  const quoted = word => /^[\w@%+=:,./-]+$/.test(word) ? word : "'" + word.replaceAll("'", "'\\''") + "'";
  const each_has = wanted && joined([wanted.cpus && many(wanted.cpus, "CPU"), wanted.gpus && many(wanted.gpus, "GPU"),
                                     wanted.memory_mib && size(wanted.memory_mib * 2 ** 20), ...pairs(wanted.resources)]);
  show_list("request", !wanted ? [] : [
    ["Arguments", "", (row.arguments || []).map(quoted).join(" ")],
    ["Reserves", "", `${each_has || "nothing"} for ${row.tasks ? "each task" : wanted.processes > 1 ? `each of ${wanted.processes} processes` : "its process"}`],
    ["Labels", "", joined(pairs(wanted.where))],
    ["Priority", "", wanted.priority || ""]].filter(line => line[2]), line => line);
}

/// `row` and `live` are those of `show_log`, and one of them may be missing.
function show_job(all, row, live, at) {
  const task = at.view === "job" && row?.tasks ? at.task : "", task_rows = row?.task_rows || [];
  show_request(at.view === "job" && row);
  show_table("task-rows", "Task", [{name: "State", text: t => t.state, state: t => t.state}], task_rows,
             t => ({title: String(t.task), key: row.id + "#" + t.task, link: job_link(row.id) + "?task=" + t.task, is_chosen: String(t.task) === task}));
  const state = row?.state || live.state, is_running = state === "running" && live?.state === "running";
  const tasks = row?.tasks || live?.tasks, has_mesh = !!live?.has_mesh && state !== "queued" && (is_running || live.mesh.members.length > 0);
  show_scope($("scope"), row ? "Job " + row.id : "Replica " + live.id, row ? joined([row.program, row.owner && "by " + row.owner]) : live.program);
  if (state === "failed") show_trouble("job-trouble", "The job has failed:", row.reason);
  else if (state === "suspended") show_trouble("job-trouble", "The job is suspended:", row.reason);
  else if (is_running && has_mesh && !live.mesh.reached && live.mesh.reached_ms > 5000) show_trouble("job-trouble", "No peer of the job answers:", live.mesh.why_not);
  else if (is_running && has_mesh && live.mesh.split_suspected) show_trouble("job-trouble", ...partition(live.mesh));
  say($("job-notice"), state === "queued" ? "The job is queued: " + (row?.reason || live?.mesh.why_not || "it is about to start") : state === "stopped" ? row.reason
                       : state === "unknown" ? "No daemon reports on the job." : "");
  const began_ms = row && (row.started_ms || row.since_ms), failures = live?.failure_count;
  show_figures($("job-figures"), [
    row && {name: "State", value: state, state, more: job_time(row, all.at_ms).replace("–", "")},
    row?.ended_ms && row.node_seconds && {name: "Duration", value: span(row.ended_ms - began_ms)},
    row?.exit_code != null && {name: "Exit code", value: row.exit_code},
    is_running && {name: "CPU", id: "cpu", value: cpu(live.cpu_cores)},
    is_running && {name: "Memory", id: "memory", value: size(live.resident_bytes)},
    row?.node_seconds >= 0.05 && !(tasks && is_active(row)) && {name: "Node-seconds", value: short(row.node_seconds)},
    row?.cost && {name: "Cost", value: money(row.cost)},
    failures && {name: "Failures", value: whole.format(failures), state: "failed"}]);
  $("tasks-box").hidden = !tasks;
  show_progress($("tasks"), tasks);
  if (tasks) {
    say($("tasks-note"), tasks_text(tasks));
    $("tasks").setAttribute("aria-label", tasks_text(tasks));
  }
  show_list("processes", is_running && !has_mesh && !tasks ? live.processes : [],
            p => [p.name, `CPU ${cpu(p.cpu_cores)}, ${size(p.resident_bytes)}`, `${p.host}, pid ${p.pid}`]);
  show_list("failures", [...live?.failures || []].reverse(), f => ["peer " + f.peer + ": " + f.summary, time_of_day(f.at_ms), f.details]);
  const {steps = [], step_count = 0} = row?.steps ? row : live || {};
  show_list("steps", steps, s => [s.name, s.state, s.detail]);
  say($("steps-note"), (step_count > steps.length ? steps.length + " of " : "") + many(step_count, "step"));
  show_mesh_parts(has_mesh && live.mesh, live?.failed_calls, true);
  $("log-box").hidden = false;
  show_log(row, live, !!tasks, task);
}

