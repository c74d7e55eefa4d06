// `peerd stack`: what every worker is running, for how long, and what it waits for.
#include <peerd/cli/command_line.hpp>
#include <peerd/common/observer.hpp>
#include <peerd/common/text.hpp>
#include <peerd/observe/local_jobs.hpp>

#include <nlohmann/json.hpp>

#include <algorithm>
#include <cstdio>

namespace peerd {

namespace {

struct stack_options {
    mesh_options mesh;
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

int run_stack(const stack_options& options, bool has_address) {
    std::vector<local_job> jobs;
    if (!has_address || options.pid != 0) jobs = select_local_jobs(options.pid);
    result_table all({"MEMBER", "STATE", "TIME", "CALLER", "FUNCTION"});
    int code = worked;
    const auto report = [&code](const std::string& who, const covey::error& failure) {
        std::fprintf(stderr, "peerd: %s: %s\n", printable(who).c_str(), printable(failure.what()).c_str());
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
    if (jobs.empty()) add_mesh(options.mesh);
    for (const local_job& job : jobs) {
        try {
            add_mesh(job.mesh);
        } catch (const covey::error& e) {
            report("the job of process " + std::to_string(job.pid), e);
        }
    }
    all.print(options.mesh.json);
    return code;
}

}  // namespace

void add_stack(command_line& line) {
    const auto run = [&line](const stack_options& chosen) {
        return run_stack(chosen, line.app.get_subcommand("stack")->count("--address") != 0);
    };
    auto [command, options] = line.add<stack_options>("stack", "Show what every worker is running, and for how long", run);
    command.footer("Without --address or COVEY_ADDRESS it shows the jobs that you have started on this machine with `peerd run`, if any.");
    command.add_option("--pid", options.pid, "Only the job of this `peerd run` process")->check(CLI::PositiveNumber)->type_name("PID");
    add_mesh_options(command, options.mesh, "an array");
}

}  // namespace peerd
