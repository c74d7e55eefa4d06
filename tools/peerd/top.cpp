#include <peerd/top.hpp>

#include <peerd/command_line.hpp>
#include <peerd/observer.hpp>
#include <peerd/output.hpp>
#include <peerd/screen.hpp>
#include <peerd/watch.hpp>

#include <nlohmann/json.hpp>

#include <algorithm>
#include <chrono>
#include <cstdint>
#include <cstdio>
#include <cstdlib>
#include <ctime>
#include <optional>
#include <string_view>
#include <thread>
#include <tuple>

#include <unistd.h>

namespace peerd {

namespace {

using namespace std::chrono_literals;
using nlohmann::json;

constexpr std::size_t unbounded = std::size_t{1} << 20;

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

/// The largest first; where they are equal, in the order in which they were. All are of one array.
void sort_by(const char* number, std::vector<const json*>& all) {
    std::sort(all.begin(), all.end(), [number](const json* a, const json* b) {
        const double left = a->at(number).get<double>(), right = b->at(number).get<double>();
        return left != right ? left > right : a < b;
    });
}

part members_of(const json& state, const std::string& sort) {
    std::vector<const json*> order;
    for (const json& m : state.at("members")) order.push_back(&m);
    const auto is_gone = [](const json& m) { return m.at("state") == "lost" || m.at("state") == "left"; };
    const auto rank = [&](const json* m) {
        const json& load = m->at("load");
        const double calls = -m->at("calls_per_second").get<double>();
        const int level = -(load.at("cores").get<int>() * 16 + load.at("queue").get<int>());
        return std::tuple(is_gone(*m), sort == "calls" ? calls : 0.0, sort == "load" ? level : 0, text_of(m->at("name")),
                          text_of(m->at("id")));
    };
    std::sort(order.begin(), order.end(), [&](const json* a, const json* b) { return rank(a) < rank(b); });
    part all;
    all.rows.push_back({"MEMBER", "WORKERS", "QUEUE", "MEMORY", "GPUS", "CALLS/S", "STATE"});
    for (const json* const m : order) {
        const json& load = m->at("load");
        const auto level = [&load](const char* of) { return load.at(of).get<int>(); };
        std::string how = text_of(m->at("state"));
        const colour as = is_gone(*m) ? colour::bad : how != "alive" ? colour::warning : colour::none;
        if (how != "alive") how += " for " + ago(m->at("state_ms"));
        if (m->at("flaky").get<bool>()) how += ", flaky";
        if (m->at("unreachable").get<bool>()) how += ", unreachable by datagrams";
        std::string name = text_of(m->at("name"));
        if (name.empty()) name = text_of(m->at("id"));
        if (is_gone(*m)) {
            all.add({name, "", "", "", "", "", how}, as);
            continue;
        }
        all.add({name, bar(level("cores"), 15, 15), bar(level("queue"), 15, 5), bar(level("memory"), 15, 5),
                 m->at("gpus").get<int>() == 0 ? "-" : bar(level("gpus"), 15, 5), rate_text(m->at("calls_per_second").get<double>()), how},
                as);
    }
    return all;
}

part calls_of(const json& state) {
    std::vector<const json*> order;
    for (const json& f : state.at("calls")) {
        if (!f.at("is_own").get<bool>()) order.push_back(&f);
    }
    sort_by("per_second", order);
    part all;
    all.rows.push_back({"CALLS/S", "CALLS", "ERRORS", "P50", "P99", "FUNCTION"});
    for (const json* const f : order) {
        std::uint64_t errors = 0;
        for (const auto& [what, n] : f->at("errors").items()) errors += n.get<std::uint64_t>();
        const auto time = [f](const char* of) { return time_text(std::chrono::nanoseconds(f->at(of).get<std::int64_t>())); };
        all.add({rate_text(f->at("per_second").get<double>()), std::to_string(f->at("calls").get<std::uint64_t>()), std::to_string(errors),
                 time("p50_ns"), time("p99_ns"), text_of(f->at("function"))},
                errors != 0 ? colour::warning : colour::none);
    }
    return all;
}

part waits_of(const json& state) {
    part all;
    all.rows.push_back({"WAITING", "LONGEST", "MEMBER", "FUNCTION", "WAIT"});
    std::vector<const json*> order;
    for (const json& w : state.at("waiting")) order.push_back(&w);
    sort_by("longest_ns", order);
    for (const json* const each : order) {
        const json& w = *each;
        const auto longest = w.at("longest_ns").get<std::int64_t>();
        all.add({std::to_string(w.at("calls").get<std::uint64_t>()), longest == 0 ? "-" : time_text(std::chrono::nanoseconds(longest)),
                 text_of(w.at("member")), text_of(w.at("function")), text_of(w.at("why"))});
    }
    return all;
}

part events_of(const json& state) {
    part all;
    all.rows.push_back({"AT", "WHO CAME AND WENT"});
    const json& events = state.at("events");
    for (auto e = events.rbegin(); e != events.rend(); ++e) {
        const std::time_t at = e->at("at_ms").get<std::int64_t>() / 1000;
        std::tm local{};
        localtime_r(&at, &local);
        char time[16];
        std::strftime(time, sizeof time, "%H:%M:%S", &local);
        const std::string what = text_of(e->at("what"));
        const char* const words = what == "back"      ? "is back"
                                  : what == "suspect" ? "does not answer"
                                  : what == "answers" ? "answers again"
                                  : what == "lost"    ? "is gone (declared dead)"
                                  : what == "left"    ? "is gone"
                                                      : "joined";
        all.add({time, text_of(e->at("name")) + " " + words}, what == "lost" ? colour::bad : colour::none);
    }
    return all;
}

/// How many rows each part gets of `rows`, its heading and the empty line above included: what a small one leaves is for the others.
std::vector<std::size_t> share_out(const std::vector<part>& parts, std::size_t rows) {
    std::vector<std::size_t> shares(parts.size(), 0);
    // None is worth showing with its heading alone.
    for (std::size_t i = 0; i < parts.size(); ++i) {
        if (parts[i].rows.size() < 2 || rows < 3) continue;
        shares[i] = 3;
        rows -= 3;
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

std::string first_line(const json& state) {
    if (!state.at("reached").get<bool>())
        return "no answer for " + ago(state.at("reached_ms")) + " at " + text_of(state.at("address")) + ": " + text_of(state.at("why_not"));
    const json& members = state.at("members");
    const auto here =
        std::count_if(members.begin(), members.end(), [](const json& m) { return m.at("state") != "lost" && m.at("state") != "left"; });
    const std::size_t n = static_cast<std::size_t>(here) + state.at("members_left_out").get<std::size_t>();
    std::string text = "cluster " + text_of(state.at("cluster")) + ": " + std::to_string(n) + (n == 1 ? " member, " : " members, ") +
                       rate_text(state.at("calls_per_second").get<double>()) + " calls/s, as seen by " + text_of(state.at("asked"));
    if (state.at("split_suspected").get<bool>()) text += "; network partition suspected";
    return text;
}

/// The first `columns` characters.
std::string cut(const std::string& text, std::size_t columns) {
    std::size_t end = 0;
    for (; end < text.size(); ++end) {
        if ((text[end] & 0xc0) != 0x80 && columns-- == 0) break;
    }
    return text.substr(0, end);
}

json state_of(const watch& mesh) { return json::parse(*mesh.state()); }

/// A look of some seconds, for calls a second.
int print_once(const top_options& options) {
    const watch mesh(options.mesh);
    const auto give_up = std::chrono::steady_clock::now() + 10s;
    json state = state_of(mesh);
    while (!state.at("is_measured").get<bool>() && std::chrono::steady_clock::now() < give_up) {
        std::this_thread::sleep_for(100ms);
        state = state_of(mesh);
    }
    if (!state.at("reached").get<bool>()) throw covey::error(covey::errc::unreachable, text_of(state.at("why_not")));
    if (options.mesh.json) {
        print_json(state);
    } else {
        for (const std::string& text : draw_top(state, options.sort, unbounded, unbounded, false)) std::puts(text.c_str());
    }
    return worked;
}

bool is_terminal() {
    const char* const kind = std::getenv("TERM");
    return isatty(STDOUT_FILENO) != 0 && kind != nullptr && *kind != '\0' && std::string_view(kind) != "dumb";
}

}  // namespace

std::vector<std::string> draw_top(const json& state, const std::string& sort, std::size_t rows, std::size_t columns, bool has_colours) {
    std::vector<line> page{{printable(first_line(state)), colour::none}};
    const std::vector<part> parts{members_of(state, sort), calls_of(state), waits_of(state), events_of(state)};
    const std::vector<std::size_t> shares = share_out(parts, rows > 1 ? rows - 1 : 0);
    for (std::size_t i = 0; i < parts.size(); ++i) {
        if (shares[i] == 0) continue;
        page.push_back({});
        const std::size_t shown = std::min(parts[i].rows.size(), shares[i] - 1);
        const std::vector<std::string> texts = align(parts[i].rows);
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
        const char* const code = each.as == colour::heading   ? "\x1b[1m"
                                 : each.as == colour::warning ? "\x1b[33m"
                                 : each.as == colour::bad     ? "\x1b[31m"
                                                              : nullptr;
        lines.push_back(has_colours && code != nullptr ? code + text + "\x1b[0m" : text);
    }
    return lines;
}

int run_top(const top_options& options) {
    // What is wrong with an address or a key is told at once; later a mesh may come and go.
    std::optional<observer> first(std::in_place, options.mesh, "peerd-top");
    first->view();
    first.reset();
    if (options.once || options.mesh.json || !is_terminal()) return print_once(options);

    screen page;
    const watch mesh(options.mesh);
    std::string sort = options.sort;
    const char* const no_colours = std::getenv("NO_COLOR");
    const bool has_colours = no_colours == nullptr || *no_colours == '\0';
    for (;;) {
        const auto [rows, columns] = page.size();
        std::vector<std::string> lines = draw_top(state_of(mesh), sort, rows > 1 ? rows - 1 : rows, columns, has_colours);
        if (rows > 1) {
            lines.resize(rows - 1);
            lines.push_back(cut("q: quit   sort by l: load, c: calls, n: name", columns));
        }
        page.show(lines);
        switch (page.wait(1s)) {
            case 'q':
            case screen::end: page.close(); return worked;
            case 'l': sort = "load"; break;
            case 'c': sort = "calls"; break;
            case 'n': sort = "name"; break;
            default: break;
        }
    }
}

void add_top(command_line& line) {
    auto [command, options] =
        line.add<top_options>("top", "Show members, load and calls live in the terminal: q quits; l, c and n sort", run_top);
    command.footer("WORKERS, QUEUE, MEMORY and GPUS show utilization. Without a terminal, it samples for a few seconds and prints once.");
    command.add_option("--sort", options.sort, "How members are sorted")
        ->check(CLI::IsMember({"load", "calls", "name"}))
        ->capture_default_str();
    command.add_flag("--once", options.once, "Print one snapshot and exit");
    add_mesh_options(command, options.mesh);
    add_json_option(command, options.mesh.json, "one snapshot as an object");
}

}  // namespace peerd
