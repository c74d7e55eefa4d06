// `peerd names`: the actors with names, and where they are.
#include <peerd/cli/command_line.hpp>
#include <peerd/common/observer.hpp>
#include <peerd/common/text.hpp>

#include <covey/actor/names.hpp>

#include <nlohmann/json.hpp>

#include <cstdio>
#include <string>
#include <vector>

namespace peerd {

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
            if (e.code() != covey::errc::unknown_function) std::fprintf(stderr, "peerd: %s: %s\n", m.name().c_str(), e.what());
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

void add_names(command_line& line) {
    auto [command, mesh] = line.add<mesh_options>("names", "List named actors and their peers", run_names);
    add_mesh_options(command, mesh, "an array");
}

}  // namespace peerd
