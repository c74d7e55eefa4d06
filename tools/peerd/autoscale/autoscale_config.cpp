#include <peerd/autoscale/autoscale_config.hpp>

#include <peerd/autoscale/autoscale_names.hpp>

#include <covey/core/detail/setting_numbers.hpp>

#include <toml++/toml.h>

#include <algorithm>
#include <cerrno>
#include <cstring>
#include <filesystem>
#include <fstream>

namespace peerd {

namespace {

using namespace std::chrono_literals;

constexpr std::uint32_t autoscaled_nodes_max = 5000;
constexpr std::size_t node_types_max = 64;

/// Reads the keys of one table. Each function leaves its result alone if the key is missing.
class table_reader {
public:
    table_reader(const toml::table& table, std::string prefix, const std::string& file)
        : m_table(table), m_prefix(std::move(prefix)), m_file(file) {}

    /// Returns "FILE:LINE" of the key, or of the table if the key is missing.
    std::string place(const std::string& key) const {
        const toml::node* const found = m_table.get(key);
        const auto line = std::max<toml::source_index>((found != nullptr ? found->source() : m_table.source()).begin.line, 1);
        return m_file + ":" + std::to_string(line);
    }

    [[noreturn]] void fail(const std::string& key, const std::string& problem) const {
        throw config_error(place(key) + ": " + m_prefix + key + ": " + problem);
    }

    /// Call it first, so that a misspelt key is not reported as a missing one.
    void allow_only(const std::vector<std::string>& known) const {
        for (const std::string& key : keys()) {
            if (std::count(known.begin(), known.end(), key) != 0) continue;
            std::string problem = "unknown key; the keys here are ";
            for (const std::string& each : known) problem.append(each).append(&each == &known.back() ? "" : ", ");
            fail(key, problem);
        }
    }

    void require(const std::string& key) const {
        if (!m_table.contains(key)) fail(key, "this key is missing");
    }

    std::vector<std::string> keys() const {
        std::vector<std::string> all;
        all.reserve(m_table.size());
        for (const auto& entry : m_table) all.emplace_back(entry.first.str());
        return all;
    }

    table_reader table(const std::string& key) const {
        static const toml::table none;
        const toml::node* const found = m_table.get(key);
        if (found != nullptr && !found->is_table()) fail(key, "expected a table");
        return {found != nullptr ? *found->as_table() : none, m_prefix + key + ".", m_file};
    }

    void text(const std::string& key, std::string& result) const {
        if (const toml::node* const found = m_table.get(key)) result = text_of(key, *found);
    }

    void texts(const std::string& key, std::vector<std::string>& result) const {
        const toml::node* const found = m_table.get(key);
        if (found == nullptr) return;
        if (!found->is_array()) fail(key, R"(expected a list of strings, such as ["a", "b"])");
        result.reserve(found->as_array()->size());
        for (const toml::node& each : *found->as_array()) result.push_back(text_of(key, each));
    }

    template <class Count>
    void count(const std::string& key, Count& result, std::uint32_t min, std::uint32_t max) const {
        const toml::node* const found = m_table.get(key);
        if (found == nullptr) return;
        const std::int64_t value = found->is_integer() ? found->as_integer()->get() : -1;
        if (value < min || value > max) fail(key, "expected a whole number from " + std::to_string(min) + " to " + std::to_string(max));
        result = static_cast<Count>(value);
    }

    void price(const std::string& key, double& result) const {
        const toml::node* const found = m_table.get(key);
        if (found == nullptr) return;
        result = found->is_number() ? found->value_or(-1.0) : -1;
        if (!(result >= 0 && result <= 1e6)) fail(key, "expected a number from 0 to 1000000");
    }

    void duration(const std::string& key, scaling_time& result, scaling_time min) const {
        const toml::node* const found = m_table.get(key);
        if (found == nullptr) return;
        const std::optional<std::uint64_t> ns = covey::detail::read_duration(found->value_or(std::string("?")));
        if (!ns) fail(key, R"(expected a duration, such as "30s" or "5m")");
        result = scaling_time(static_cast<std::int64_t>(*ns / 1'000'000));
        if (result < min || result > 30 * 24h) fail(key, "expected a duration from " + std::to_string(min.count()) + "ms to 30d");
    }

    void size(const std::string& key, std::uint32_t& mib) const {
        const toml::node* const found = m_table.get(key);
        if (found == nullptr) return;
        const std::string value = found->value_or(std::string("?"));
        const std::optional<std::uint64_t> read = covey::detail::read_mib(value);
        if (!read || covey::detail::read_count(value) || *read > (1U << 30)) fail(key, R"(expected a size with a unit, such as "16GiB")");
        mib = static_cast<std::uint32_t>(*read);
    }

private:
    std::string text_of(const std::string& key, const toml::node& value) const {
        std::string result = value.value_or(std::string());
        if (result.empty() || result.find('\0') != std::string::npos) fail(key, "expected a string that is not empty");
        return result;
    }

    const toml::table& m_table;
    const std::string m_prefix;
    const std::string& m_file;
};

bool is_label_text(std::string_view text) {
    constexpr std::string_view allowed = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-/";
    return !text.empty() && text.size() <= 63 && text.find_first_not_of(allowed) == std::string_view::npos;
}

void read_kubernetes_name(const table_reader& table, const std::string& key, std::string& result) {
    table.text(key, result);
    if (result.size() > 253 || result.starts_with('.') ||
        result.find_first_not_of("abcdefghijklmnopqrstuvwxyz0123456789-.") != std::string::npos)
        table.fail(key, "expected a Kubernetes name: lower-case letters, digits, '-' and '.'");
}

void read_labels_and_resources(const table_reader& node, covey::node_type& type) {
    constexpr const char* rule = "expected up to 63 letters, digits, '.', '_', '-' and '/'";
    const table_reader labels = node.table("labels");
    for (const std::string& key : labels.keys()) {
        labels.text(key, type.labels[key]);
        if (!is_label_text(key) || !is_label_text(type.labels[key])) labels.fail(key, rule);
        for (const char* const reserved : {autoscaled_label, worker_label, price_label, "state", "deploy"}) {
            if (key == reserved) labels.fail(key, "peerd sets this label itself");
        }
    }
    type.labels[autoscaled_label] = type.name;
    const table_reader resources = node.table("resources");
    for (const std::string& key : resources.keys()) {
        if (!is_label_text(key)) resources.fail(key, rule);
        resources.count(key, type.resources[key], 1, 1'000'000);
    }
}

node_rule read_node_rule(const table_reader& node, const std::string& name, provider_config& provider) {
    std::vector<std::string> known{"cpus", "gpus", "memory", "resources", "labels", "min", "max", "price", "boot_timeout"};
    if (provider.kind == provider_kind::slurm || provider.kind == provider_kind::commands) known.emplace_back("options");
    if (provider.kind == provider_kind::kubernetes) known.emplace_back("pod_template");
    node.allow_only(known);
    node.require("cpus");
    node.require("max");
    if (provider.kind == provider_kind::kubernetes) node.require("pod_template");
    node_rule rule;
    rule.type.name = name;
    node.count("cpus", rule.type.cpus, 1, 1024);
    node.count("gpus", rule.type.gpus, 0, 1024);
    node.size("memory", rule.type.memory_mib);
    node.count("max", rule.type.max_nodes, 0, autoscaled_nodes_max);
    node.count("min", rule.min_nodes, 0, rule.type.max_nodes);
    node.price("price", rule.price);
    node.duration("boot_timeout", rule.boot_timeout, 1s);
    node.texts("options", provider.type_options[name]);
    read_kubernetes_name(node, "pod_template", provider.pod_templates[name]);
    read_labels_and_resources(node, rule.type);
    return rule;
}

void read_node_rules(const table_reader& root, autoscale_config& config) {
    const table_reader nodes = root.table("node");
    const std::vector<std::string> names = nodes.keys();
    if (names.empty() || names.size() > node_types_max) root.fail("node", "expected 1 to 64 node types, such as [node.small]");
    config.rules.types.reserve(names.size());
    std::uint32_t total = 0;
    // A node's name must be a valid host name.
    const std::size_t size_max = 49 - config.rules.name.size();
    const std::string name_rule = "a type's name has up to " + std::to_string(size_max) + " lower-case letters, digits and '-'";
    for (const std::string& name : names) {
        if (!is_name_part(name, size_max)) nodes.fail(name, name_rule);
        const table_reader node = nodes.table(name);
        config.rules.types.push_back(read_node_rule(node, name, config.provider));
        total += config.rules.types.back().type.max_nodes;
        if (total > autoscaled_nodes_max) node.fail("max", "all types together may have 5000 nodes");
    }
}

void read_provider_commands(const table_reader& table, provider_config& provider) {
    for (const auto& [key, words] : {std::pair("list", &provider.list), {"start", &provider.start}, {"stop", &provider.stop}}) {
        table.require(key);
        table.texts(key, *words);
        if (words->empty()) table.fail(key, "expected a program and its arguments");
        for (const std::string& word : *words) {
            if (word != "{command}" && word.find("{command}") != std::string::npos) table.fail(key, "{command} must be a whole argument");
        }
        const auto names_node = [](const std::string& word) { return word.find("{name}") != std::string::npos; };
        if (words != &provider.list && std::none_of(words->begin(), words->end(), names_node))
            table.fail(key, "an argument must contain {name}");
    }
}

/// The autoscaler passes these options itself, and its plan depends on them.
void read_node_arguments(const table_reader& table, provider_config& provider) {
    table.texts("arguments", provider.arguments);
    for (const std::string& word : provider.arguments) {
        const std::string option = word.substr(0, word.find('='));
        for (const char* const reserved : {"--name", "--cluster", "--state-dir", "--storage", "--cpus"}) {
            if (option == reserved) table.fail("arguments", option + " is set by the autoscaler");
        }
    }
}

void read_provider_paths(const table_reader& table, provider_config& provider) {
    const auto resolve = [&provider](std::string& path) {
        if (!path.empty()) path = (std::filesystem::path(provider.folder) / path).lexically_normal();
    };
    for (const auto& [key, path] :
         {std::pair("directory", &provider.directory), {"token_file", &provider.token_file}, {"ca_file", &provider.ca_file}}) {
        table.text(key, *path);
        resolve(*path);
    }
    table.text("peerd", provider.peerd);
    table.text("state_dir", provider.state_dir);
    table.text("key_file", provider.key_file);
    if (provider.kind != provider_kind::local && provider.kind != provider_kind::slurm) return;
    // These nodes see this machine's files, but run in another folder.
    resolve(provider.state_dir);
    resolve(provider.key_file);
    if (provider.peerd.find('/') != std::string::npos) resolve(provider.peerd);
}

void read_provider(const table_reader& table, autoscale_config& config) {
    const std::vector<std::pair<std::string, std::vector<std::string>>> kinds{
        // In the order of provider_kind.
        {"local", {"directory"}},
        {"slurm", {"state_dir", "directory", "options"}},
        {"kubernetes", {"state_dir", "namespace", "server", "token_file", "ca_file"}},
        {"commands", {"state_dir", "list", "start", "stop"}}};
    provider_config& provider = config.provider;
    std::string name;
    table.text("kind", name);
    const auto kind = std::find_if(kinds.begin(), kinds.end(), [&name](const auto& each) { return each.first == name; });
    if (kind == kinds.end()) table.fail("kind", R"(expected "local", "slurm", "kubernetes" or "commands")");
    provider.kind = static_cast<provider_kind>(kind - kinds.begin());
    std::vector<std::string> known{"kind", "peerd", "arguments", "key_file", "list_interval", "timeout", "parallel"};
    known.insert(known.end(), kind->second.begin(), kind->second.end());
    table.allow_only(known);

    provider.list_interval = provider.kind == provider_kind::local ? 500ms : 5s;
    table.duration("list_interval", provider.list_interval, 100ms);
    table.duration("timeout", provider.timeout, 1s);
    table.count("parallel", config.rules.parallel, 1, 256);
    read_node_arguments(table, provider);
    table.texts("options", provider.options);
    read_kubernetes_name(table, "namespace", provider.space);
    table.text("server", provider.server);
    if (provider.kind == provider_kind::local) table.require("directory");
    if (provider.kind == provider_kind::commands) read_provider_commands(table, provider);
    read_provider_paths(table, provider);
}

/// Returns "KEY: " if that line assigns to a plain key, for errors that the TOML parser reports by position only.
std::string key_in_line(std::string_view text, std::size_t line) {
    for (; line > 1 && text.find('\n') != std::string_view::npos; --line) text.remove_prefix(text.find('\n') + 1);
    text.remove_prefix(std::min(text.find_first_not_of(" \t"), text.size()));
    const std::string_view key = text.substr(0, text.find_first_not_of("abcdefghijklmnopqrstuvwxyz0123456789_-."));
    const std::size_t next = text.find_first_not_of(" \t", key.size());
    return !key.empty() && next != std::string_view::npos && text[next] == '=' ? std::string(key) + ": " : "";
}

}  // namespace

autoscale_config parse_autoscale_config(std::string_view text, const std::string& path) {
    toml::table parsed;
    try {
        parsed = toml::parse(text, std::string_view(path));
    } catch (const toml::parse_error& e) {
        throw config_error(path + ":" + std::to_string(e.source().begin.line) + ": " + key_in_line(text, e.source().begin.line) +
                           std::string(e.description()));
    }
    const table_reader root(parsed, "", path);
    root.allow_only({"name", "join", "idle_timeout", "start_delay", "takeover_timeout", "provider", "node"});
    autoscale_config config;
    root.require("name");
    root.text("name", config.rules.name);
    if (!is_name_part(config.rules.name, 40))
        root.fail("name", "expected up to 40 lower-case letters, digits and '-', with a letter first");
    root.texts("join", config.join);
    for (const std::string& seed : config.join) {
        if (seed.find_first_of(" \t,/") != std::string::npos) root.fail("join", R"(expected addresses, such as ["10.0.0.1:7400"])");
    }
    root.duration("idle_timeout", config.rules.idle_timeout, 0s);
    root.duration("start_delay", config.rules.start_delay, 0s);
    root.duration("takeover_timeout", config.takeover_timeout, 1s);
    root.require("provider");
    config.provider.folder = std::filesystem::absolute(path).parent_path();
    config.provider.place = root.place("provider");
    read_provider(root.table("provider"), config);
    read_node_rules(root, config);
    return config;
}

autoscale_config read_autoscale_config(const std::string& path) {
    std::string text((std::size_t{256} << 10) + 1, '\0');
    std::ifstream file(path, std::ios::binary);
    if (file) file.read(text.data(), static_cast<std::streamsize>(text.size()));
    if (!file.eof()) throw config_error("cannot read " + path + ": " + (file ? "it is larger than 256 KiB" : std::strerror(errno)));
    text.resize(static_cast<std::size_t>(file.gcount()));
    return parse_autoscale_config(text, path);
}

}  // namespace peerd
