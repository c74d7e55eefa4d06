#include <peerd/observe/top_page.hpp>

#include <peerd/common/text.hpp>

#include <nlohmann/json.hpp>

#include <algorithm>
#include <array>
#include <chrono>
#include <cmath>
#include <cstdint>
#include <cstdio>
#include <ctime>
#include <map>
#include <ranges>
#include <tuple>

namespace peerd {

namespace {

using nlohmann::json;

enum class colour { none, heading, warning, bad };

struct line {
    std::string text;
    colour as = colour::none;
};

/// A heading and what is below it.
struct part {
    std::vector<std::vector<std::string>> rows;  // the first one is the heading
    std::vector<colour> colours;                 // of the others
    void add(std::vector<std::string> row, colour as = colour::none) {
        rows.push_back(std::move(row));
        colours.push_back(as);
    }
};

std::string text_of(const json& j) { return j.get<std::string>(); }

std::string bar(int level, int of, std::size_t width) {
    const std::size_t full = (static_cast<std::size_t>(level) * width + static_cast<std::size_t>(of) / 2) / static_cast<std::size_t>(of);
    return "[" + std::string(std::max<std::size_t>(full, level > 0), '|') +
           std::string(width - std::max<std::size_t>(full, level > 0), ' ') + "]";
}

std::string rate_text(double per_second) {
    char text[32];
    std::snprintf(text, sizeof text, per_second < 10 ? "%.1f" : "%.0f", per_second);
    return text;
}

std::string ago(const json& ms) {
    const auto seconds = ms.get<std::int64_t>() / 1000;
    return seconds < 120 ? std::to_string(seconds) + " s" : std::to_string(seconds / 60) + " min";
}

std::string count_text(const json& n) { return std::to_string(n.get<std::uint64_t>()); }
std::string size_text(const json& bytes) { return bytes == 0 ? "-" : bytes_text(bytes.get<std::uint64_t>()); }
std::string cpu_text(const json& cores) { return cores.is_null() ? "-" : std::to_string(std::llround(cores.get<double>() * 100)) + "%"; }
std::string counted(std::size_t n, const char* what) { return std::to_string(n) + " " + what + (n == 1 ? "" : "s"); }
bool is_gone(const json& member) { return member.at("state") == "lost" || member.at("state") == "left"; }

std::string time_of_day(const json& at_ms) {
    const std::time_t at = at_ms.get<std::int64_t>() / 1000;
    std::tm local{};
    localtime_r(&at, &local);
    char text[16];
    std::strftime(text, sizeof text, "%H:%M:%S", &local);
    return text;
}

std::size_t live_members(const json& mesh) {
    const json& members = mesh.at("members");
    return members.size() - static_cast<std::size_t>(std::count_if(members.begin(), members.end(), is_gone)) +
           mesh.at("members_left_out").get<std::size_t>();
}

std::uint64_t errors_in(const json& function) {
    std::uint64_t sum = 0;
    for (const json& n : function.at("errors")) sum += n.get<std::uint64_t>();
    return sum;
}

/// Objects by the id of their job, which is empty for the mesh itself.
using by_job = std::vector<std::pair<std::string, const json*>>;

/// Returns the entries of a list in each object.
by_job entries_of(const by_job& objects, const char* list) {
    by_job all;
    for (const auto& [job, object] : objects) {
        for (const json& each : object->at(list)) all.emplace_back(job, &each);
    }
    return all;
}

/// The largest first, and equal ones in their order.
by_job sorted_by(const char* number, const by_job& entries) {
    std::multimap<double, by_job::value_type> order;
    for (const auto& each : entries) order.emplace(-each.second->at(number).get<double>(), each);
    return std::ranges::to<by_job>(std::views::values(order));
}

by_job sorted_members(const by_job& meshes, const std::string& sort) {
    by_job all = entries_of(meshes, "members");
    const auto rank = [&sort](const by_job::value_type& each) {
        const json& m = *each.second;
        const json &load = m.at("load"), &use = m.at("use");
        const bool is_measured = !use.is_null() && !use.at("cpu_cores").is_null();
        const double level =
            is_measured ? use.at("cpu_cores").get<double>() : load.at("cores").get<int>() * 16 + load.at("queue").get<int>();
        const double key = sort == "calls" ? m.at("calls_per_second").get<double>() : sort == "load" ? level : 0;
        return std::tuple(is_gone(m), each.first, -key, text_of(m.at("name")), text_of(m.at("id")));
    };
    std::sort(all.begin(), all.end(), [&rank](const auto& a, const auto& b) { return rank(a) < rank(b); });
    return all;
}

/// Puts the member's name before `cells` and its state after them.
void add_member_row(part& to, const std::string& job, const json& m, std::vector<std::string> cells) {
    std::string how = text_of(m.at("state"));
    const colour as = is_gone(m) ? colour::bad : how != "alive" ? colour::warning : colour::none;
    if (how != "alive") how += " for " + ago(m.at("state_ms"));
    if (m.at("flaky").get<bool>()) how += ", flaky";
    if (m.at("unreachable").get<bool>()) how += ", unreachable by datagrams";
    if (is_gone(m)) cells.assign(cells.size(), "");
    cells.insert(cells.begin(), {job, text_of(m.at(text_of(m.at("name")).empty() ? "id" : "name"))});
    cells.push_back(std::move(how));
    to.add(std::move(cells), as);
}

part members_of(const json& mesh, const std::string& sort) {
    const by_job members = sorted_members({{"", &mesh}}, sort);
    const bool has_daemons = std::any_of(members.begin(), members.end(), [](const auto& m) { return !m.second->at("use").is_null(); });
    part all{{{"JOB", "MEMBER", "WORKERS", "QUEUE", "MEMORY", "GPUS", "CALLS/S", "STATE"}}, {}};
    if (has_daemons) all.rows[0] = {"JOB", "MEMBER", "LOAD", "CPU", "RESIDENT", "CALLS/S", "STATE"};
    for (const auto& [job, m] : members) {
        const json &load = m->at("load"), &use = m->at("use");
        const auto level = [&load](const char* of, std::size_t width) { return bar(load.at(of).get<int>(), 15, width); };
        const std::string rate = rate_text(m->at("calls_per_second").get<double>());
        if (has_daemons) {
            add_member_row(all, job, *m,
                           {level("cores", 15), use.is_null() ? "-" : cpu_text(use.at("cpu_cores")),
                            use.is_null() ? "-" : size_text(use.at("resident_bytes")), rate});
        } else {
            add_member_row(all, job, *m,
                           {level("cores", 15), level("queue", 5), level("memory", 5), m->at("gpus") == 0 ? "-" : level("gpus", 5), rate});
        }
    }
    return all;
}

part peers_of(const by_job& jobs, const by_job& meshes, const std::string& sort) {
    part all{{{"JOB", "PEER", "HOST", "CPU", "RESIDENT", "OBJECTS", "CALLS/S", "STATE"}}, {}};
    for (const auto& [job, m] : sorted_members(meshes, sort)) {
        if (job.empty()) continue;
        std::vector<std::string> cells{text_of(m->at("address")), "-", "-", "-"};
        if (const json& use = m->at("use"); !use.is_null()) {
            cells = {text_of(use.at("host")), cpu_text(use.at("cpu_cores")), size_text(use.at("resident_bytes")),
                     size_text(use.at("object_bytes"))};
        }
        cells.push_back(rate_text(m->at("calls_per_second").get<double>()));
        add_member_row(all, job, *m, std::move(cells));
    }
    for (const auto& [id, job] : jobs) {
        if (job->at("has_mesh").get<bool>() || !job->at("tasks").is_null()) continue;
        for (const json& each : job->at("processes")) {
            all.add({id, text_of(each.at("name")), text_of(each.at("host")), cpu_text(each.at("cpu_cores")),
                     size_text(each.at("resident_bytes")), "-", "-", "alive"});
        }
    }
    return all;
}

std::string tasks_text(const json& tasks) {
    std::string text = " (" + count_text(tasks.at("succeeded")) + " of " + count_text(tasks.at("total")) + " tasks done";
    for (const char* const state : {"failed", "running"}) {
        if (tasks.at(state) != 0) text += ", " + count_text(tasks.at(state)) + " " + state;
    }
    return text + ")";
}

part jobs_of(const by_job& jobs) {
    part all{{{"JOB", "PROGRAM", "PEERS", "CPU", "RESIDENT", "CALLS/S", "FAILURES", "STATE"}}, {}};
    for (const auto& [id, job] : jobs) {
        const json& mesh = job->at("mesh");
        const bool is_reached = mesh.at("reached").get<bool>();
        std::string how = text_of(job->at("state"));
        if (how == "ended" && job->contains("outcome") && job->at("outcome").is_string()) how = text_of(job->at("outcome"));
        const bool is_running = how == "running";
        const bool is_silent = is_running && !is_reached && job->at("has_mesh").get<bool>();
        if (is_silent || how == "queued") {
            how += ": " + text_of(mesh.at("why_not"));
        } else if (is_running) {
            how += " for " + ago(job->at("age_ms"));
        }
        if (!job->at("tasks").is_null()) how += tasks_text(job->at("tasks"));
        const std::size_t peers = is_reached ? live_members(mesh) : job->at("processes").size();
        all.add({id, text_of(job->at("program")), peers != 0 || is_reached ? std::to_string(peers) : "-", cpu_text(job->at("cpu_cores")),
                 size_text(job->at("resident_bytes")), is_reached ? rate_text(mesh.at("calls_per_second").get<double>()) : "-",
                 count_text(job->at("failure_count")), how},
                job->at("failure_count") != 0 || is_silent ? colour::warning : colour::none);
    }
    return all;
}

part calls_of(const by_job& meshes) {
    part all{{{"JOB", "CALLS/S", "CALLS", "ERRORS", "P50", "P99", "FUNCTION"}}, {}};
    for (const auto& [job, f] : sorted_by("per_second", entries_of(meshes, "calls"))) {
        if (f->at("is_own").get<bool>()) continue;
        const auto time = [](const json& ns) { return time_text(std::chrono::nanoseconds(ns.get<std::int64_t>())); };
        all.add({job, rate_text(f->at("per_second").get<double>()), count_text(f->at("calls")), std::to_string(errors_in(*f)),
                 time(f->at("p50_ns")), time(f->at("p99_ns")), text_of(f->at("function"))},
                errors_in(*f) != 0 ? colour::warning : colour::none);
    }
    return all;
}

part waits_of(const by_job& meshes) {
    part all{{{"JOB", "WAITING", "LONGEST", "MEMBER", "FUNCTION", "WAIT"}}, {}};
    for (const auto& [job, w] : sorted_by("longest_ns", entries_of(meshes, "waiting"))) {
        const auto longest = w->at("longest_ns").get<std::int64_t>();
        all.add({job, count_text(w->at("calls")), longest == 0 ? "-" : time_text(std::chrono::nanoseconds(longest)),
                 text_of(w->at("member")), text_of(w->at("function")), text_of(w->at("why"))});
    }
    return all;
}

part actors_of(const by_job& meshes) {
    part all{{{"JOB", "ACTOR", "CLASS", "PEER", "STARTS"}}, {}};
    for (const auto& [job, a] : entries_of(meshes, "actors"))
        all.add({job, text_of(a->at("name")), text_of(a->at("class")), text_of(a->at("peer_name")), count_text(a->at("starts"))});
    return all;
}

part failures_of(const by_job& jobs) {
    part all{{{"JOB", "AT", "PEER", "FAILURE"}}, {}};
    for (const auto& [job, f] : sorted_by("at_ms", entries_of(jobs, "failures"))) {
        const std::string details = text_of(f->at("details"));
        all.add({job, time_of_day(f->at("at_ms")), count_text(f->at("peer")),
                 text_of(f->at("summary")) + (details.empty() ? "" : ": " + details)},
                colour::bad);
    }
    return all;
}

part events_of(const by_job& meshes) {
    part all{{{"JOB", "AT", "MEMBERSHIP"}}, {}};
    by_job events = entries_of(meshes, "events");
    std::reverse(events.begin(), events.end());
    for (const auto& [job, e] : sorted_by("at_ms", events)) {
        const std::string what = text_of(e->at("what"));
        const char* const words = what == "back"      ? "is back"
                                  : what == "suspect" ? "does not answer"
                                  : what == "answers" ? "answers again"
                                  : what == "lost"    ? "is gone (declared dead)"
                                  : what == "left"    ? "is gone"
                                                      : "joined";
        all.add({job, time_of_day(e->at("at_ms")), text_of(e->at("name")) + " " + words}, what == "lost" ? colour::bad : colour::none);
    }
    return all;
}

part log_of(const by_job& jobs) {
    constexpr std::size_t max_lines = 20;
    part all{{{"JOB", "AT", "PEER", "LOG (NEWEST FIRST)"}}, {}};
    for (const auto& [id, job] : jobs) {
        const std::string refusal = text_of(job->at("log_refusal"));
        if (!refusal.empty()) all.add({id, "-", "-", "not shown: " + refusal}, colour::warning);
    }
    by_job lines = entries_of(jobs, "log");
    std::reverse(lines.begin(), lines.end());
    for (const auto& [job, each] : sorted_by("at_ms", lines)) {
        if (all.rows.size() <= max_lines)
            all.add({job, time_of_day(each->at("at_ms")), count_text(each->at("peer")), text_of(each->at("text"))});
    }
    return all;
}

/// Removes the first column, or marks the rows of the mesh itself in it.
part with_job_column(part table, bool is_needed) {
    for (std::vector<std::string>& row : table.rows) {
        if (!is_needed) {
            row.erase(row.begin());
        } else if (row[0].empty()) {
            row[0] = "-";
        }
    }
    return table;
}

/// Returns the tables, the most important first.
std::vector<part> parts_of(const json& state, const top_layout& layout) {
    by_job jobs, meshes;
    const bool shows_mesh = layout.job.empty() && state.at("has_mesh").get<bool>();
    if (shows_mesh) meshes.emplace_back("", &state);
    for (const json& job : state.at("jobs")) {
        if (!layout.job.empty() && job.at("id") != layout.job) continue;
        jobs.emplace_back(text_of(job.at("id")), &job);
        if (job.at("state") == "running") meshes.emplace_back(text_of(job.at("id")), &job.at("mesh"));
    }
    const auto table = [&jobs](part p) { return with_job_column(std::move(p), jobs.size() > 1); };
    std::vector<part> all{jobs_of(jobs),
                          table(peers_of(jobs, meshes, layout.sort)),
                          table(calls_of(meshes)),
                          table(waits_of(meshes)),
                          table(failures_of(jobs)),
                          table(actors_of(meshes)),
                          table(events_of(meshes)),
                          table(log_of(jobs))};
    if (shows_mesh) all.insert(all.begin() + (jobs.empty() ? 0 : 3), with_job_column(members_of(state, layout.sort), false));
    return all;
}

/// Returns how many of `rows` each part gets, with its heading and the empty line above. The first parts get a few rows each, and
/// what remains is shared evenly.
std::vector<std::size_t> share_out(const std::vector<part>& parts, std::size_t rows) {
    constexpr std::size_t min_share = 3, first_share = 6;
    std::vector<std::size_t> shares(parts.size(), 0);
    for (std::size_t i = 0; i < parts.size(); ++i) {
        if (parts[i].rows.size() < 2 || rows < min_share) continue;
        shares[i] = std::min({parts[i].rows.size() + 1, first_share, rows});
        rows -= shares[i];
    }
    for (bool has_given = true; rows > 0 && has_given;) {
        has_given = false;
        for (std::size_t i = 0; i < parts.size() && rows > 0; ++i) {
            if (shares[i] == 0 || shares[i] > parts[i].rows.size()) continue;
            ++shares[i];
            --rows;
            has_given = true;
        }
    }
    return shares;
}

std::string first_line(const json& state, const top_layout& layout) {
    std::size_t running = 0;
    bool is_measuring = false;
    double rate = state.at("calls_per_second").get<double>();
    for (const json& job : state.at("jobs")) {
        if (job.at("id") == layout.job) return "job " + layout.job + " of " + text_of(job.at("by"));
        if (job.at("state") != "running") continue;
        ++running;
        const json& mesh = job.at("mesh");
        is_measuring = is_measuring || (mesh.at("reached").get<bool>() && !mesh.at("is_measured").get<bool>());
        rate += mesh.at("calls_per_second").get<double>();
    }
    std::string totals = (state.at("jobs").empty() ? "" : counted(running, "running job") + ", ") + rate_text(rate) + " calls/s";
    if (is_measuring) totals += " (still measuring)";
    if (state.at("jobs_left_out") != 0) totals += " (" + count_text(state.at("jobs_left_out")) + " more jobs not shown)";
    if (!state.at("has_mesh").get<bool>()) return "this host: " + totals;
    if (!state.at("reached").get<bool>())
        return "no answer for " + ago(state.at("reached_ms")) + " at " + text_of(state.at("address")) + ": " + text_of(state.at("why_not"));
    if (!layout.job.empty()) return "job " + layout.job + " is not running";
    return "cluster " + text_of(state.at("cluster")) + ": " + counted(live_members(state), "member") + ", " + totals + ", as seen by " +
           text_of(state.at("asked")) + (state.at("split_suspected").get<bool>() ? "; network partition suspected" : "");
}

/// The first `columns` characters.
std::string cut(const std::string& text, std::size_t columns) {
    std::size_t end = 0;
    for (; end < text.size(); ++end) {
        if ((text[end] & 0xc0) != 0x80 && columns-- == 0) break;
    }
    return text.substr(0, end);
}

}  // namespace

std::vector<std::string> draw_top(const json& state, const top_layout& layout) {
    const std::size_t columns = layout.columns;
    std::vector<line> page{{printable(first_line(state, layout)), colour::none}};
    const std::vector<part> parts = parts_of(state, layout);
    const std::vector<std::size_t> shares = share_out(parts, layout.rows > 1 ? layout.rows - 1 : 0);
    for (std::size_t i = 0; i < parts.size(); ++i) {
        if (shares[i] == 0) continue;
        page.push_back({});
        const std::size_t shown = std::min(parts[i].rows.size(), shares[i] - 1);
        const std::vector<std::string> texts = covey::util::align_columns(parts[i].rows);
        page.push_back({texts[0], colour::heading});
        if (const std::size_t more = parts[i].rows.size() - shown; more != 0) {
            const std::string words = "  (" + std::to_string(more) + " more)";
            page.back().text = cut(texts[0], columns - std::min(columns, words.size())) + words;
        }
        for (std::size_t row = 1; row < shown; ++row) page.push_back({texts[row], parts[i].colours[row - 1]});
    }
    std::vector<std::string> lines;
    for (const line& each : page) {
        std::string text = cut(each.text, columns);
        text.erase(text.find_last_not_of(' ') + 1);
        constexpr std::array codes{"", "\x1b[1m", "\x1b[33m", "\x1b[31m"};  // by colour
        lines.push_back(layout.has_colours && each.as != colour::none ? codes[static_cast<std::size_t>(each.as)] + text + "\x1b[0m" : text);
    }
    return lines;
}

}  // namespace peerd
