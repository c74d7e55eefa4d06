// Nodes that the user's own commands list, start and stop.
#include <peerd/autoscale/provider.hpp>

namespace peerd {

namespace {

class commands_provider final : public provider {
public:
    using provider::provider;

    std::vector<std::string> list() override { return run_list_command(m_config.list); }

    void start(const node_order& order) override {
        const std::string& type = order.rule.type.name;
        std::vector<std::string> argv = filled_in(m_config.start, order.name, type);
        for (std::string& word : argv) {
            if (word == "{command}") word = shell_line(machine_command(m_config, order));
        }
        const std::vector<std::string>& options = m_config.type_options.at(type);
        argv.insert(argv.end(), options.begin(), options.end());
        run_command(std::move(argv));
    }

    void stop(const std::string& name, const std::string& type) override { run_command(filled_in(m_config.stop, name, type)); }

private:
    /// Names and types have no braces, and nothing that a shell would interpret.
    static std::vector<std::string> filled_in(std::vector<std::string> words, const std::string& name, const std::string& type) {
        const auto replace = [](std::string& word, std::string_view placeholder, const std::string& value) {
            for (std::size_t at = word.find(placeholder); at != std::string::npos; at = word.find(placeholder, at + value.size()))
                word.replace(at, placeholder.size(), value);
        };
        for (std::string& word : words) {
            replace(word, "{name}", name);
            replace(word, "{type}", type);
        }
        return words;
    }
};

}  // namespace

std::unique_ptr<provider> make_commands_provider(const provider_config& config) { return std::make_unique<commands_provider>(config); }

}  // namespace peerd
