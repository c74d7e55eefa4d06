// `peerd calls`, `why`, `stack` and `trace`: what became of calls, what they wait for, which ones run, and a picture of them.
#include <peerd/cli/command_line.hpp>
#include <peerd/common/observer.hpp>
#include <peerd/observe/job_sources.hpp>

#include <covey/call/chrome_trace.hpp>
#include <covey/covey.hpp>

#include <algorithm>
#include <cstdio>
#include <string>
#include <vector>

namespace peerd {

namespace {

using covey::call_counts;

std::vector<std::string> row_of(const std::string& name, const char* direction, const call_counts& counts) {
    std::string errors;
    for (const error_count& e : errors_of(counts)) errors += (errors.empty() ? "" : ",") + std::string(e.what) + "=" + std::to_string(e.n);
    return {direction,
            std::to_string(counts.calls()),
            errors.empty() ? "-" : errors,
            time_text(counts.latency.quantile(0.5)),
            time_text(counts.latency.quantile(0.99)),
            time_text(counts.latency.longest()),
            std::to_string(counts.bytes_in),
            std::to_string(counts.bytes_out),
            name};
}

nlohmann::json json_of(const call_counts& counts) {
    nlohmann::json errors = nlohmann::json::object();
    for (const error_count& e : errors_of(counts)) errors[e.what] = e.n;
    return {{"calls", counts.calls()},
            {"values", counts.values()},
            {"errors", std::move(errors)},
            {"bytes_in", counts.bytes_in},
            {"bytes_out", counts.bytes_out},
            {"p50_ns", counts.latency.quantile(0.5).count()},
            {"p99_ns", counts.latency.quantile(0.99).count()},
            {"longest_ns", counts.latency.longest().count()}};
}

struct calls_options : view_options {
    int pid = 0;
};

/// Returns the mesh of this user's local job, unless there is none or an address was given.
mesh_options choose_mesh(const calls_options& options, bool has_address) {
    if (has_address && options.pid == 0) return options.mesh;
    const std::vector<local_job> jobs = select_local_jobs(options.pid);
    if (jobs.empty()) return options.mesh;
    if (jobs.size() > 1) {
        std::string pids;
        for (const local_job& job : jobs) pids += " " + std::to_string(job.pid);
        tell_user("showing the job of process ", jobs.back().pid, "; --pid chooses one of", pids);
    }
    return jobs.back().mesh;
}

int run_calls(const calls_options& chosen, const CLI::App& command) {
    const mesh_options& options = chosen.mesh;
    observer looking(choose_mesh(chosen, command.count("--address") != 0), "peerd-calls");
    const covey::peer_id id = looking.view().members.front().id();
    covey::peer& self = looking.self();
    looking.wait_for(id);
    const covey::call_statistics seen = self.run(self.call_statistics_of(id));
    if (options.json) {
        nlohmann::json functions = nlohmann::json::array();
        for (const covey::function_statistics& f : seen.functions)
            functions.push_back({{"name", f.name}, {"made", json_of(f.made)}, {"served", json_of(f.served)}});
        print_json({{"functions", std::move(functions)}, {"refused", refusals_json(seen.refused)}});
        return 0;
    }
    std::vector<std::vector<std::string>> rows{{"CALLS", "NUMBER", "ERRORS", "P50", "P99", "LONGEST", "BYTES-IN", "BYTES-OUT", "FUNCTION"}};
    for (const covey::function_statistics& f : seen.functions) {
        if (f.made.calls() != 0) rows.push_back(row_of(f.name, "made", f.made));
        if (f.served.calls() != 0) rows.push_back(row_of(f.name, "served", f.served));
    }
    print_columns(rows);
    for (std::size_t i = 1; i < seen.refused.size(); ++i) {
        if (seen.refused[i] != 0)
            std::printf("refused: %llu (%s)\n", static_cast<unsigned long long>(seen.refused[i]), name_of(static_cast<covey::errc>(i)));
    }
    return 0;
}

nlohmann::json wait_json(const covey::waiting_calls& wait) {
    return {{"function", wait.function}, {"calls", wait.count}, {"longest_ns", wait.longest_ns}, {"why", wait.text}};
}

std::string longest_text(const covey::waiting_calls& wait) {
    return wait.longest_ns != 0 ? time_text(covey::duration(wait.longest_ns)) : "-";
}

/// `job` is empty for a member of the mesh itself.
void add_waits(result_table& all, const std::string& job, const std::string& member, const std::vector<covey::waiting_calls>& waits) {
    for (const covey::waiting_calls& each : waits) {
        if (each.function.starts_with("peerd::")) continue;
        all.rows.push_back({job.empty() ? "-" : job, member, std::to_string(each.count), longest_text(each), each.function, each.text});
        all.objects.emplace_back(wait_json(each))["member"] = member;
        if (!job.empty()) all.objects.back()["job"] = job;
    }
}

int run_why(const view_options& options) {
    one_look look(options, "peerd-why");
    result_table all({"JOB", "MEMBER", "CALLS", "LONGEST", "FUNCTION", "WAIT"});
    look.for_each_member(
        [&all](covey::peer& self, const covey::member& m) { add_waits(all, {}, m.name(), self.run(self.why_at(m.id()))); });
    const std::size_t of_mesh = all.objects.size();
    look.for_each_job([&all](const std::string& job, job_reader&, const mesh_sample& sample) {
        for (const member_record& m : sample.members) {
            const auto news = std::find_if(sample.news.begin(), sample.news.end(), [&m](const auto& each) { return each.from == m.id; });
            if (news != sample.news.end()) {
                add_waits(all, job, m.what.name, news->waiting);
            } else {
                tell_user("job ", job, ": ", m.what.name, " does not answer");
            }
        }
    });
    for (const auto& [id, job] : look.jobs()) {
        if (!job.queued_for) continue;
        covey::waiting_calls queued;
        queued.function = "(queued job)";
        queued.count = job.queued_peers;
        queued.text = *job.queued_for;
        add_waits(all, id, "-", {queued});
    }
    if (all.objects.size() == of_mesh) {
        for (std::vector<std::string>& row : all.rows) row.erase(row.begin());
    }
    if (all.objects.empty()) all.rows = {{"no calls are waiting"}};
    all.print(options.mesh.json);
    return 0;
}

int run_trace(const view_options& options) {
    one_look look(options, "peerd-trace");
    std::vector<covey::span_list> all;
    look.for_each_job([&](const std::string& job, job_reader& reader, const mesh_sample& sample) {
        bool has_spans = false;
        for (const member_record& m : sample.members) {
            try {
                all.push_back(reader.spans_of(look.client(), m.id));
                all.back().name = m.what.name + " of job " + job;
                has_spans = has_spans || !all.back().spans.empty();
            } catch (const std::exception& e) {
                tell_user("job ", job, ": ", m.what.name, ": ", words_of(e));
            }
        }
        if (!has_spans) tell_user("job ", job, " has recorded no spans; start it with COVEY_TRACE=FILE");
    });
    look.for_each_member([&all](covey::peer& self, const covey::member& m) { all.push_back(self.run(self.spans_of(m.id()))); });
    std::fputs(covey::chrome_trace(all).c_str(), stdout);
    return 0;
}

void add_running_calls(result_table& all, const covey::member& member, const std::vector<covey::running_call>& calls,
                       const covey::mesh::view& view) {
    constexpr std::size_t max_suspended_rows = 10;
    const std::string name = printable(member.name());
    nlohmann::json listed = nlohmann::json::array();
    std::size_t suspended = 0;
    for (const covey::running_call& call : calls) {
        const covey::member* const from = view.find(call.caller);
        const std::string caller = from != nullptr ? from->name() : to_string(call.caller);
        const char* const state = call.is_on_thread ? "running" : "suspended";
        listed.push_back({{"function", call.function}, {"state", state}, {"elapsed_ns", call.elapsed_ns}, {"caller", caller}});
        if (!call.is_on_thread && ++suspended > max_suspended_rows) continue;
        all.rows.push_back({name, state, time_text(covey::duration(call.elapsed_ns)), printable(caller), printable(call.function)});
    }
    if (suspended > max_suspended_rows)
        all.rows.push_back({name, "suspended", "-", "-", std::to_string(suspended - max_suspended_rows) + " more; see --json"});
    if (calls.empty()) all.rows.push_back({name, "idle", "-", "-", "-"});
    all.objects.push_back({{"member", member.name()}, {"id", to_string(member.id())}, {"calls", std::move(listed)}});
}

/// Adds to the member that `add_running_calls` has added last.
void add_member_waits(result_table& all, const covey::member& member, const std::vector<covey::waiting_calls>& waits) {
    constexpr std::size_t max_rows = 10;
    const std::string name = printable(member.name());
    nlohmann::json listed = nlohmann::json::array();
    for (const covey::waiting_calls& each : waits) {
        if (each.function.starts_with("peerd::")) continue;
        listed.push_back(wait_json(each));
        if (listed.size() > max_rows) continue;
        const std::string count = each.count > 1 ? " (" + std::to_string(each.count) + " calls)" : "";
        all.rows.push_back({name, "waiting", longest_text(each), "-", printable(each.function + count + ": " + each.text)});
    }
    if (listed.size() > max_rows)
        all.rows.push_back({name, "waiting", "-", "-", std::to_string(listed.size() - max_rows) + " more; see --json"});
    all.objects.back()["waits"] = std::move(listed);
}

std::vector<covey::member> workers_by_name(const covey::mesh::view& view) {
    std::vector<covey::member> members = view.members;
    std::erase_if(members, [](const covey::member& each) { return each.role() == covey::member_role::observer; });
    std::ranges::sort(members, {}, &covey::member::name);
    return members;
}

void add_job_members(result_table& all, observer* client, const std::string& id, const found_job& job) {
    job_reader reader(id, job);
    const mesh_sample sample = reader.sample(client, job.relays);
    const covey::mesh::view view = view_of(sample);
    for (const covey::member& each : workers_by_name(view)) {
        const auto news = std::ranges::find(sample.news, each.id(), &member_news::from);
        add_running_calls(all, each, reader.calls_of(client, each.id()), view);
        add_member_waits(all, each, news != sample.news.end() ? news->waiting : std::vector<covey::waiting_calls>());
    }
}

/// Adds the jobs that have not ended, but for those that are listed already. Returns false if one does not answer.
bool add_jobs_of_cluster(result_table& all, const view_options& options, const std::vector<local_job>& listed) {
    one_look look(options, "peerd-stack");
    bool has_all = true;
    for (const auto& [id, job] : look.jobs()) {
        if (std::ranges::count(listed, id, &local_job::id) != 0 || (has_ended(job.parts) && !job.queued_for && !job.tasks)) continue;
        const std::size_t first_row = all.rows.size(), first_object = all.objects.size();
        if (job.has_mesh() && !job.tasks && !job.queued_for) {
            try {
                add_job_members(all, look.client(), id, job);
            } catch (const std::exception& e) {
                tell_user("job ", id, ": ", words_of(e));
                has_all = false;
            }
        } else {
            const bool waits = job.queued_for && has_ended(job.parts);
            const std::string note = waits ? *job.queued_for : job.tasks ? "the tasks of an array" : "a program without a covey peer";
            all.rows.push_back({"-", waits ? "queued" : "running", "-", "-", printable("(" + note + ")")});
            all.objects.push_back(
                {{"member", ""}, {"id", ""}, {"calls", nlohmann::json::array()}, {"waits", nlohmann::json::array()}, {"note", note}});
        }
        for (std::size_t i = first_row; i < all.rows.size(); ++i)
            all.rows[i][0] = printable(id) + (all.rows[i][0] == "-" ? "" : "/" + all.rows[i][0]);
        for (std::size_t i = first_object; i < all.objects.size(); ++i) all.objects[i]["job"] = id;
    }
    return has_all;
}

int run_stack(const calls_options& options) {
    const bool has_job = !options.job.empty();
    std::vector<local_job> jobs;
    if ((!options.has_address && !has_job) || options.pid != 0) jobs = select_local_jobs(options.pid);
    result_table all({"MEMBER", "STATE", "TIME", "CALLER", "FUNCTION"});
    int code = worked;
    const auto report = [&code](const std::string& who, const covey::error& failure) {
        tell_user(who, ": ", failure.what());
        code = failed;
    };
    const auto add_mesh = [&](const mesh_options& mesh) {
        observer client(mesh, "peerd-stack");
        const covey::mesh::view view = client.view();
        for (const covey::member& each : workers_by_name(view)) {
            try {
                client.wait_for(each.id());
                add_running_calls(all, each, client.self().run(client.self().running_at(each.id())), view);
                add_member_waits(all, each, client.self().run(client.self().why_at(each.id())));
            } catch (const covey::error& e) {
                report(each.name(), e);
            }
        }
    };
    if (jobs.empty() && !has_job) add_mesh(options.mesh);
    for (const local_job& job : jobs) {
        try {
            add_mesh(job.mesh);
        } catch (const covey::error& e) {
            report("the job of process " + std::to_string(job.pid), e);
        }
    }
    if (options.pid == 0 && (has_job || needs_mesh(options, !jobs.empty())) && !add_jobs_of_cluster(all, options, jobs)) code = failed;
    all.print(options.mesh.json);
    return code;
}

}  // namespace

void add_calls(command_line& line) {
    auto [command, options] = line.add<calls_options>("calls", "Show a member's call counts, latencies and errors by function", run_calls);
    command.footer("Without --address or COVEY_ADDRESS it shows the job that you have started on this machine with `peerd run`, if any.");
    add_value(command, "--pid", "PID", options.pid, "The job of this `peerd run` process")->check(CLI::PositiveNumber);
    add_mesh_options(command, options.mesh, "an object");

    auto [why, view] = line.add<view_options>("why", "List the waiting calls of all members and jobs, and what they wait for", run_why);
    add_view_options(why, view);
    add_json_option(why, view.mesh.json, "an array");
}

void add_trace(command_line& line) {
    auto [command, view] =
        line.add<view_options>("trace", "Print the recorded spans (COVEY_TRACE) as JSON for https://ui.perfetto.dev", run_trace);
    add_view_options(command, view);
    add_json_option(command, view.mesh.json, "always on");
}

void add_stack(command_line& line) {
    auto [command, options] =
        line.add<calls_options>("stack", "Show what every worker of every job is running, and for how long", run_stack);
    command.footer("Without --address or COVEY_ADDRESS it also shows the jobs that you have started on this machine with `peerd run`.");
    add_value(command, "--pid", "PID", options.pid, "Only the job of this `peerd run` process")->check(CLI::PositiveNumber);
    add_view_options(command, options);
    add_json_option(command, options.mesh.json, "an array");
}

}  // namespace peerd
