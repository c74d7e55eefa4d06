// `peerd stack`: what every worker is running, for how long, and what it waits for.
#include <peerd/cli/command_line.hpp>
#include <peerd/common/observer.hpp>
#include <peerd/common/text.hpp>
#include <peerd/observe/job_sources.hpp>

#include <nlohmann/json.hpp>

#include <algorithm>
#include <cstdio>

namespace peerd {

namespace {

struct stack_options {
    view_options view;
    int pid = 0;
};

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
void add_waits(result_table& all, const covey::member& member, const std::vector<covey::waiting_calls>& waits) {
    constexpr std::size_t max_rows = 10;
    const std::string name = printable(member.name());
    nlohmann::json listed = nlohmann::json::array();
    for (const covey::waiting_calls& each : waits) {
        if (each.function.starts_with("peerd::")) continue;
        listed.push_back({{"function", each.function}, {"calls", each.count}, {"longest_ns", each.longest_ns}, {"why", each.text}});
        if (listed.size() > max_rows) continue;
        const std::string count = each.count > 1 ? " (" + std::to_string(each.count) + " calls)" : "";
        all.rows.push_back({name, "waiting", each.longest_ns != 0 ? time_text(covey::duration(each.longest_ns)) : "-", "-",
                            printable(each.function + count + ": " + each.text)});
    }
    if (listed.size() > max_rows)
        all.rows.push_back({name, "waiting", "-", "-", std::to_string(listed.size() - max_rows) + " more; see --json"});
    all.objects.back()["waits"] = std::move(listed);
}

void add_job_members(result_table& all, observer* client, const std::string& id, const found_job& job) {
    job_reader reader(id, job);
    const mesh_sample sample = reader.sample(client, job.relays);
    const covey::mesh::view view = view_of(sample);
    std::vector<covey::member> members = view.members;
    std::ranges::sort(members, {}, &covey::member::name);
    for (const covey::member& each : members) {
        if (each.role() == covey::member_role::observer) continue;
        const auto news = std::ranges::find(sample.news, each.id(), &member_news::from);
        add_running_calls(all, each, reader.calls_of(client, each.id()), view);
        add_waits(all, each, news != sample.news.end() ? news->waiting : std::vector<covey::waiting_calls>());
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

int run_stack(const stack_options& options) {
    const bool has_job = !options.view.job.empty();
    std::vector<local_job> jobs;
    if ((!options.view.has_address && !has_job) || options.pid != 0) jobs = select_local_jobs(options.pid);
    result_table all({"MEMBER", "STATE", "TIME", "CALLER", "FUNCTION"});
    int code = worked;
    const auto report = [&code](const std::string& who, const covey::error& failure) {
        tell_user(who, ": ", failure.what());
        code = failed;
    };
    const auto add_mesh = [&](const mesh_options& mesh) {
        observer client(mesh, "peerd-stack");
        const covey::mesh::view view = client.view();
        std::vector<covey::member> members = view.members;
        std::sort(members.begin(), members.end(), [](const auto& a, const auto& b) { return a.name() < b.name(); });
        for (const covey::member& each : members) {
            if (each.role() == covey::member_role::observer) continue;
            try {
                client.wait_for(each.id());
                add_running_calls(all, each, client.self().run(client.self().running_at(each.id())), view);
                add_waits(all, each, client.self().run(client.self().why_at(each.id())));
            } catch (const covey::error& e) {
                report(each.name(), e);
            }
        }
    };
    if (jobs.empty() && !has_job) add_mesh(options.view.mesh);
    for (const local_job& job : jobs) {
        try {
            add_mesh(job.mesh);
        } catch (const covey::error& e) {
            report("the job of process " + std::to_string(job.pid), e);
        }
    }
    if (options.pid == 0 && (has_job || needs_mesh(options.view, !jobs.empty())) && !add_jobs_of_cluster(all, options.view, jobs))
        code = failed;
    all.print(options.view.mesh.json);
    return code;
}

}  // namespace

void add_stack(command_line& line) {
    auto [command, options] =
        line.add<stack_options>("stack", "Show what every worker of every job is running, and for how long", run_stack);
    command.footer("Without --address or COVEY_ADDRESS it also shows the jobs that you have started on this machine with `peerd run`.");
    add_value(command, "--pid", "PID", options.pid, "Only the job of this `peerd run` process")->check(CLI::PositiveNumber);
    add_view_options(command, options.view);
    add_json_option(command, options.view.mesh.json, "an array");
}

}  // namespace peerd
