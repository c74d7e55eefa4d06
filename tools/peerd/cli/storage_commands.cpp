#include <peerd/cli/storage_commands.hpp>

#include <cctype>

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

command_line::command<storage_options> add_storage_command(command_line& line, CLI::App& group, const char* name, const char* help,
                                                           void (*run)(storage_client&, const storage_options&), bool lists) {
    const auto added = line.add<storage_options>(group, name, help, [run](const storage_options& options) {
        observer looking(options.mesh, "peerd-storage");
        storage_client client(looking, options.daemon);
        run(client, options);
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
