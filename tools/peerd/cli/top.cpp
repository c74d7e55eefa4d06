// `peerd top`: a mesh and its jobs, live in a terminal or once as text.
#include <peerd/cli/command_line.hpp>
#include <peerd/observe/screen.hpp>
#include <peerd/observe/top_page.hpp>
#include <peerd/observe/watch.hpp>

#include <algorithm>
#include <chrono>
#include <cstdio>
#include <cstdlib>
#include <string_view>
#include <thread>

#include <unistd.h>

namespace peerd {

namespace {

using namespace std::chrono_literals;
using nlohmann::json;

struct top_options {
    view_options view;
    std::string sort = "load";
    bool once = false;
};

json state_of(const watch& mesh) { return json::parse(*mesh.state()); }

bool has_all_rates(const json& state) {
    const auto has_rates = [](const json& job) {
        if (job.at("state") != "running") return true;
        return job.at("has_mesh").get<bool>() ? job.at("mesh").at("is_measured").get<bool>() : !job.at("cpu_cores").is_null();
    };
    const json& jobs = state.at("jobs");
    return (state.at("has_mesh").get<bool>() ? state.at("is_measured").get<bool>() : !jobs.empty()) &&
           std::all_of(jobs.begin(), jobs.end(), has_rates);
}

/// Watches for some seconds, to measure rates.
int print_once(const top_options& options) {
    const watch mesh(options.view);
    const auto give_up = std::chrono::steady_clock::now() + 10s;
    json state = state_of(mesh);
    while (!has_all_rates(state) && std::chrono::steady_clock::now() < give_up) {
        std::this_thread::sleep_for(100ms);
        state = state_of(mesh);
    }
    if (state.at("has_mesh").get<bool>() && !state.at("reached").get<bool>())
        throw covey::error(covey::errc::unreachable, state.at("why_not").get<std::string>());
    if (options.view.mesh.json) {
        print_json(state);
    } else {
        for (const std::string& text : draw_top(state, {options.sort, options.view.job})) std::puts(text.c_str());
    }
    return worked;
}

bool is_terminal() {
    const char* const kind = std::getenv("TERM");
    return isatty(STDOUT_FILENO) != 0 && kind != nullptr && *kind != '\0' && std::string_view(kind) != "dumb";
}

/// Returns the id after `current`, or nothing after the last.
std::string next_job(const json& jobs, const std::string& current) {
    auto at = std::find_if(jobs.begin(), jobs.end(), [&current](const json& job) { return job.at("id") == current; });
    at = at == jobs.end() ? jobs.begin() : at + 1;
    return at == jobs.end() ? std::string() : at->at("id").get<std::string>();
}

/// Call it from the main thread of a process without others.
int run_top(const top_options& options) {
    // A wrong address, key or job is reported at once; later they may come and go.
    static_cast<void>(one_look(options.view, "peerd-top"));
    if (options.once || options.view.mesh.json || !is_terminal()) return print_once(options);

    screen page;
    const watch mesh(options.view);
    top_layout layout{options.sort, options.view.job};
    const char* const no_colours = std::getenv("NO_COLOR");
    layout.has_colours = no_colours == nullptr || *no_colours == '\0';
    for (;;) {
        const auto [rows, columns] = page.size();
        layout.rows = rows > 1 ? rows - 1 : rows;
        layout.columns = columns;
        const json state = state_of(mesh);
        std::vector<std::string> lines = draw_top(state, layout);
        if (rows > 1) {
            lines.resize(rows - 1);
            lines.emplace_back(std::string_view("q: quit   j: next job   sort by l: load, c: calls, n: name").substr(0, columns));
        }
        page.show(lines);
        switch (page.wait(1s)) {
            case 'q':
            case screen::end: page.close(); return worked;
            case 'j': layout.job = next_job(state.at("jobs"), layout.job); break;
            case 'l': layout.sort = "load"; break;
            case 'c': layout.sort = "calls"; break;
            case 'n': layout.sort = "name"; break;
            default: break;
        }
    }
}

}  // namespace

void add_top(command_line& line) {
    auto [command, options] =
        line.add<top_options>("top", "Show jobs, members, load and calls live: q quits; j selects a job; l, c and n sort", run_top);
    command.footer(
        "Without --address or COVEY_ADDRESS it also shows the jobs that you have started on this machine with `peerd run`.\n"
        "CPU: 100% is one core. Bars show utilization. Without a terminal, it samples for a few seconds and prints once.");
    command.add_option("--sort", options.sort, "How members are sorted")
        ->check(CLI::IsMember({"load", "calls", "name"}))
        ->capture_default_str();
    command.add_flag("--once", options.once, "Print one snapshot and exit");
    add_view_options(command, options.view);
    add_json_option(command, options.view.mesh.json, "one snapshot as an object");
}

}  // namespace peerd
