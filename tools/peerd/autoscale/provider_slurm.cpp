// Each node is a Slurm job of this user, with the node's name.
#include <peerd/autoscale/provider.hpp>

#include <filesystem>

#include <unistd.h>

namespace peerd {

namespace {

class slurm_provider final : public provider {
public:
    using provider::provider;

    /// squeue's variables, such as SQUEUE_PARTITION, would hide nodes.
    std::vector<std::string> list() override {
        constexpr const char* states = "--states=PENDING,CONFIGURING,RUNNING,SUSPENDED,STOPPED,COMPLETING";
        std::vector<std::string> argv = without_filters("SQUEUE_");
        argv.insert(argv.end(), {"squeue", "--noheader", "--all", own_user(), states, "--format=%j"});
        return run_list_command(std::move(argv));
    }

    void start(const node_order& order) override {
        const covey::node_type& type = order.rule.type;
        std::vector<std::string> argv{"sbatch", "--nodes=1", "--ntasks=1", "--no-requeue", "--cpus-per-task=" + std::to_string(type.cpus)};
        if (type.gpus != 0) argv.push_back("--gres=gpu:" + std::to_string(type.gpus));
        if (type.memory_mib != 0) argv.push_back("--mem=" + std::to_string(type.memory_mib) + "M");
        if (!m_config.directory.empty()) {
            std::filesystem::create_directories(m_config.directory);
            argv.push_back("--chdir=" + m_config.directory);
        }
        argv.emplace_back(m_config.directory.empty() ? "--output=/dev/null" : "--output=%x.log");
        // Later options win.
        const std::vector<std::string>& options = m_config.type_options.at(type.name);
        argv.insert(argv.end(), m_config.options.begin(), m_config.options.end());
        argv.insert(argv.end(), options.begin(), options.end());
        argv.insert(argv.end(), {"--job-name=" + order.name, "--wrap=" + script_of(order)});
        run_command(std::move(argv));
    }

    void stop(const std::string& name, const std::string&) override {
        std::vector<std::string> argv = without_filters("SCANCEL_");
        argv.insert(argv.end(), {"scancel", own_user(), "--name=" + name});
        run_command(std::move(argv));
    }

private:
    static std::string own_user() { return "--user=" + std::to_string(getuid()); }

    /// Returns the words that run a command without the variables that have this prefix.
    static std::vector<std::string> without_filters(std::string_view prefix) {
        std::vector<std::string> words = launching::variables_named(prefix);
        for (std::string& word : words) word.insert(0, "--unset=");
        if (!words.empty()) words.insert(words.begin(), "env");
        return words;
    }

    /// Slurm sends SIGTERM to the shell and the daemon. The shell outlives it, to remove the state directory.
    std::string script_of(const node_order& order) const {
        const std::string parent = m_config.state_dir.empty() ? R"("${TMPDIR:-/tmp}")" : shell_line({m_config.state_dir});
        return "trap : TERM; state=$(mktemp -d -p " + parent + " covey-XXXXXXXX) || exit; " +
               shell_line(node_command(m_config, order, true)) + R"( --state-dir="$state"; code=$?; rm -rf "$state"; exit $code)";
    }
};

}  // namespace

std::unique_ptr<provider> make_slurm_provider(const provider_config& config) { return std::make_unique<slurm_provider>(config); }

}  // namespace peerd
