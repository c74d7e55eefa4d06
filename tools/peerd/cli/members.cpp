// `peerd members`, `peerd names` and `peerd settings`.
#include <peerd/cli/command_line.hpp>
#include <peerd/common/observer.hpp>
#include <peerd/observe/picture.hpp>

#include <covey/actor/names.hpp>
#include <covey/mesh/settings.hpp>

#include <algorithm>
#include <string>
#include <vector>

namespace peerd {

namespace {

std::string state_of(const covey::member& m) {
    return std::string(to_string(m.state())) + (m.is_flaky() ? ",flaky" : "") + (m.is_unreachable() ? ",unreachable" : "");
}

std::string load_of(const covey::member& m) {
    const covey::mesh::load l = m.load();
    return std::to_string(l.cores) + "/" + std::to_string(l.queue) + "/" + std::to_string(l.memory) + "/" + std::to_string(l.gpus);
}

std::string resources_of(const covey::member& m) {
    std::string text = "threads=" + std::to_string(m.threads());
    if (m.memory_mib() != 0) text += ",memory_mib=" + std::to_string(m.memory_mib());
    if (m.gpus() != 0) text += ",gpus=" + std::to_string(m.gpus());
    for (const auto& [name, count] : m.resources()) text += "," + name + "=" + std::to_string(count);
    return text;
}

std::string labels_of(const covey::member& m) {
    std::string text;
    for (const auto& [name, value] : m.labels()) text += (text.empty() ? "" : ",") + name + "=" + value;
    return text.empty() ? "-" : text;
}

int run_members(const mesh_options& options) {
    observer looking(options, "peerd-members");
    const covey::mesh::view view = looking.view();
    std::vector<covey::member> members = view.members;
    std::sort(members.begin(), members.end(),
              [](const covey::member& a, const covey::member& b) { return std::pair(a.name(), a.id()) < std::pair(b.name(), b.id()); });
    result_table all({"ID", "NAME", "ADDRESS", "ROLE", "STATE", "LOAD", "RESOURCES", "LABELS", "BUILD", "TABLE"});
    for (const covey::member& m : members) {
        const std::string build = to_hex(m.build_hash()), table = to_hex(m.table_digest());
        all.rows.push_back({covey::to_string(m.id()), m.name(), covey::to_string(m.address()), std::string(to_string(m.role())),
                            state_of(m), load_of(m), resources_of(m), labels_of(m), build.substr(0, 8), table.substr(0, 8)});
        all.objects.push_back(member_json(m, m.load()));
        all.objects.back().update({{"build", build}, {"table", table}, {"epoch", m.epoch()}, {"incarnation", m.incarnation()}});
    }
    all.print(options.json);
    if (view.is_split_suspected) {
        tell_user("network partition suspected: ", view.members.front().name(), " sees ", members.size(), " of ", view.members_at_most,
                  " members");
    }
    return 0;
}

int run_settings(bool json) {
    using covey::mesh::text_of;
    nlohmann::json all = nlohmann::json::array();
    for (const covey::mesh::setting& s : covey::mesh::settings()) {
        all.push_back({{"setting", s.name}, {"allowed", allowed(s)}, {"meaning", s.meaning}});
        for (const char* const each : {"local", "lan", "wan"}) all.back()[each] = text_of(s, covey::mesh::profile::named(each));
    }
    print_listing(all, {"setting", "local", "lan", "wan", "allowed", "meaning"}, json);
    return 0;
}

int run_names(const mesh_options& options) {
    observer looking(options, "peerd-names");
    result_table all({"NAME", "CLASS", "PEER", "STARTS", "REPLICAS", "KEEPERS"});
    for (const covey::member& m : looking.view().members) {
        if (m.role() == covey::member_role::observer) continue;
        std::vector<covey::name_info> here;
        try {
            looking.wait_for(m.id());
            here = looking.self().run(covey::names_at(m.id()));
        } catch (const covey::error& e) {
            if (e.code() != covey::errc::unknown_function) tell_user(m.name(), ": ", e.what());
        }
        for (const covey::name_info& each : here) {
            const std::string peer = to_string(m.id());
            all.rows.push_back({each.name, each.type, m.name().empty() ? peer : m.name(), std::to_string(each.starts),
                                std::to_string(each.replicas), std::to_string(each.keepers.size())});
            nlohmann::json keepers = nlohmann::json::array();
            for (const covey::peer_id who : each.keepers) keepers.push_back(to_string(who));
            all.objects.push_back({{"name", each.name},
                                   {"class", each.type},
                                   {"peer", peer},
                                   {"peer_name", m.name()},
                                   {"starts", each.starts},
                                   {"replicas", each.replicas},
                                   {"keepers", std::move(keepers)}});
        }
    }
    all.print(options.json);
    return 0;
}

}  // namespace

void add_members(command_line& line) {
    auto [command, mesh] = line.add<mesh_options>("members", "List the members of a mesh, as one member sees them", run_members);
    command.footer(
        "LOAD: workers, queue, memory and GPUs, each from 0 (idle) to 15. STATE: also flaky (fails repeatedly; excluded from\n"
        "placement) and unreachable (no UDP between it and the queried member).");
    add_mesh_options(command, mesh, "an array");
}

void add_settings(command_line& line) {
    auto [command, json] = line.add<bool>("settings", "List the membership settings and profiles", run_settings);
    add_json_option(command, json, "an array");
}

void add_names(command_line& line) {
    auto [command, mesh] = line.add<mesh_options>("names", "List named actors and their peers", run_names);
    add_mesh_options(command, mesh, "an array");
}

}  // namespace peerd
