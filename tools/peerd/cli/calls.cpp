// `peerd calls`, `peerd why` and `peerd trace`: what became of a member's calls, what those of all wait for, and a picture of them.
#include <peerd/cli/command_line.hpp>
#include <peerd/common/text.hpp>
#include <peerd/observe/job_sources.hpp>

#include <covey/call/chrome_trace.hpp>
#include <covey/covey.hpp>

#include <nlohmann/json.hpp>

#include <algorithm>
#include <cstdio>
#include <string>
#include <vector>

namespace peerd {

using covey::call_counts;

namespace {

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

struct calls_options {
    mesh_options mesh;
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

/// `job` is empty for a member of the mesh itself.
void add_waits(result_table& all, const std::string& job, const std::string& member, const std::vector<covey::waiting_calls>& waits) {
    for (const covey::waiting_calls& each : waits) {
        if (each.function.starts_with("peerd::")) continue;
        all.rows.push_back({job.empty() ? "-" : job, member, std::to_string(each.count),
                            each.longest_ns != 0 ? time_text(covey::duration(each.longest_ns)) : "-", each.function, each.text});
        all.objects.push_back(
            {{"member", member}, {"function", each.function}, {"calls", each.count}, {"longest_ns", each.longest_ns}, {"why", each.text}});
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

}  // namespace peerd
