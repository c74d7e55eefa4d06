#include <peerd/cli/storage_client.hpp>

#include <peerd/common/text.hpp>

#include <covey/durable/detail/volume_transfer.hpp>

#include <nlohmann/json.hpp>

#include <cctype>
#include <cstdio>

namespace peerd {

namespace {

std::string listing_cell(const nlohmann::json& value) {
    if (value.is_string()) return value.get<std::string>();
    if (value.empty()) return "-";
    if (!value.is_array()) return value.dump();
    std::string text;
    for (const nlohmann::json& each : value) text.append(text.empty() ? "" : ",").append(listing_cell(each));
    return text;
}

}  // namespace

storage_client::storage_client(const storage_options& options)
    : m_chosen(options.daemon), m_looking(options.mesh, "peerd-storage"), m_daemon(find_state_daemon(m_looking)) {}

std::vector<storage_site> storage_client::sites() {
    std::vector<storage_site> all;
    for (const storage_site& each : ask(survey_storage)) {
        if (!each.has_storage || (!m_chosen.empty() && m_chosen != each.name && m_chosen != to_hex(each.daemon))) continue;
        if (!each.failure.empty())
            std::fprintf(stderr, "peerd: warning: daemon %s is left out: %s\n", printable(each.name).c_str(),
                         printable(each.failure).c_str());
        all.push_back(each);
    }
    all = distinct_storages(all);
    if (!m_chosen.empty() && all.size() != 1)
        throw std::runtime_error("--daemon must be the name or id of one running daemon with storage; `peerd state` lists them");
    return all;
}

std::shared_ptr<remote_storage> reach_storage(observer& looking, const storage_site& site) {
    if (!peer_of_daemon(looking.self().mesh_members(), site.daemon)) {
        if (const covey::peer_id peer = peer_of_daemon(looking.view().members, site.daemon)) looking.wait_for(peer);
    }
    return std::make_shared<remote_storage>(looking.self(), site.daemon, site.name);
}

covey::storage::store storage_client::open(const storage_site& site, const std::string& folder) {
    return covey::storage::store(backend(site)).sub(folder);
}

void storage_client::remove_keys(const covey::storage::store& store, const std::vector<std::string>& keys) {
    const std::function<covey::task<void>(std::size_t)> remove = [&](std::size_t i) { return store.remove(keys[i]); };
    self().run(covey::durable::detail::run_in_parallel(keys.size(), &remove));
}

command_line::command<storage_options> add_storage_command(command_line& line, CLI::App& group, const char* name, const char* help,
                                                           void (*run)(storage_client&, const storage_options&), bool lists) {
    const auto added = line.add<storage_options>(group, name, help, [run](const storage_options& options) {
        storage_client client(options);
        try {
            run(client, options);
        } catch (const covey::error& e) {
            if (e.code() != covey::errc::unknown_function) throw;
            throw std::runtime_error("the daemon is too old for this command; upgrade its peerd");
        }
        return worked;
    });
    added.syntax.add_option("--daemon", added.options.daemon, "Only the storage of this daemon, if theirs differ")->type_name("NAME");
    add_mesh_options(added.syntax, added.options.mesh, lists ? "an array" : nullptr);
    return added;
}

void print_listing(const nlohmann::json& all, std::initializer_list<const char*> columns, bool as_json) {
    if (as_json) return print_json(all);
    std::vector<std::vector<std::string>> rows(1);
    for (const char* const column : columns) {
        for (char& c : rows[0].emplace_back(column)) c = static_cast<char>(std::toupper(c));
    }
    for (const nlohmann::json& each : all) {
        rows.emplace_back();
        for (const char* const column : columns) rows.back().push_back(listing_cell(each.at(column)));
    }
    print_columns(rows);
}

}  // namespace peerd
