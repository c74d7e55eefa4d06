#include <covey/core/detail/setting_text.hpp>
#include <peerd/local_jobs.hpp>

#include <nlohmann/json.hpp>

#include <algorithm>
#include <cstdlib>
#include <filesystem>
#include <fstream>

#include <fcntl.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

namespace peerd {

namespace {

/// Returns an empty path unless the directory is private to this user.
std::string local_jobs_directory() {
    const char* const runtime = std::getenv("XDG_RUNTIME_DIR");
    const std::string path =
        runtime != nullptr && *runtime == '/' ? std::string(runtime) + "/covey" : "/tmp/covey-" + std::to_string(geteuid());
    mkdir(path.c_str(), S_IRWXU);
    struct stat status{};
    const bool is_private = lstat(path.c_str(), &status) == 0 && S_ISDIR(status.st_mode) && status.st_uid == geteuid() &&
                            (status.st_mode & (S_IRWXG | S_IRWXO)) == 0;
    return is_private ? path : std::string();
}

/// Returns a path by which other processes find a file of this one.
std::string path_for_others(const std::string& path) {
    if (path.empty()) return path;
    const std::string own = "/proc/self/";
    if (path.starts_with(own)) return "/proc/" + std::to_string(getpid()) + "/" + path.substr(own.size());
    std::error_code ignored;
    return std::filesystem::absolute(path, ignored);
}

/// Returns the value of the last flag that overrides a variable, such as --covey-key-file for COVEY_KEY_FILE.
std::optional<std::string> flag_value(const std::vector<std::string>& argv, const std::string& variable) {
    using covey::detail::folded_name;
    std::optional<std::string> value;
    for (std::size_t i = 1; i < argv.size() && argv[i] != "--"; ++i) {
        const std::size_t equals = argv[i].find('=');
        if (folded_name(argv[i].substr(0, equals)) != folded_name("--" + variable)) continue;
        if (equals != std::string::npos) {
            value = argv[i].substr(equals + 1);
        } else if (++i < argv.size()) {
            value = argv[i];
        }
    }
    return value;
}

}  // namespace

local_job_file::local_job_file(const std::string& address, const program& main) {
    const std::string directory = local_jobs_directory();
    if (directory.empty()) return;
    static_cast<void>(find_local_jobs());  // so that stale files do not accumulate
    const std::vector<std::string> variables = covey::detail::changed_environment(main.environment);
    const auto value_of = [&variables](const std::string& name) {
        const auto at = std::find_if(variables.begin(), variables.end(), [&](const auto& each) { return each.starts_with(name + "="); });
        return at != variables.end() ? at->substr(name.size() + 1) : std::string();
    };
    const auto setting = [&](const std::string& name) { return flag_value(main.argv, name).value_or(value_of(name)); };
    const nlohmann::json record{{"pid", getpid()},
                                {"address", address},
                                {"cluster", setting("COVEY_CLUSTER")},
                                {"key_file", path_for_others(setting("COVEY_KEY_FILE"))},
                                {"certificate_file", path_for_others(setting("COVEY_CERTIFICATE_FILE"))},
                                {"private_key_file", path_for_others(setting("COVEY_PRIVATE_KEY_FILE"))},
                                {"authority_file", path_for_others(setting("COVEY_AUTHORITY_FILE"))}};
    const std::string text = record.dump(-1, ' ', false, nlohmann::json::error_handler_t::replace);

    // It gets its final name only once it is locked and complete.
    const std::string draft = directory + "/" + value_of("COVEY_CLUSTER");
    m_path = draft + ".json";
    m_file = descriptor(open(draft.c_str(), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, S_IRUSR | S_IWUSR));
    const bool is_written = m_file && flock(m_file.get(), LOCK_EX | LOCK_NB) == 0 &&
                            write(m_file.get(), text.data(), text.size()) == static_cast<ssize_t>(text.size());
    if (!is_written || rename(draft.c_str(), m_path.c_str()) != 0) unlink(draft.c_str());
}

local_job_file::~local_job_file() {
    if (m_file) unlink(m_path.c_str());
}

std::vector<local_job> find_local_jobs() {
    std::vector<local_job> jobs;
    std::error_code ignored;
    for (const std::filesystem::directory_entry& entry : std::filesystem::directory_iterator(local_jobs_directory(), ignored)) {
        const std::filesystem::path& path = entry.path();
        if (!path.filename().string().starts_with("run-") || path.extension() != ".json") continue;
        const descriptor file(open(path.c_str(), O_RDONLY | O_CLOEXEC));
        if (file && flock(file.get(), LOCK_SH | LOCK_NB) == 0) unlink(path.c_str());
        try {
            const nlohmann::json record = nlohmann::json::parse(std::ifstream(path));
            const auto text = [&record](const char* key) { return record.at(key).get<std::string>(); };
            local_job job;
            job.pid = record.at("pid").get<int>();
            job.mesh.address = text("address");
            job.mesh.cluster = text("cluster");
            job.mesh.key_file = text("key_file");
            job.mesh.certificates = {text("certificate_file"), text("private_key_file"), text("authority_file")};
            jobs.push_back(std::move(job));
        } catch (const nlohmann::json::exception&) {
            // The job has ended.
        }
    }
    std::sort(jobs.begin(), jobs.end(), [](const local_job& a, const local_job& b) { return a.pid < b.pid; });
    return jobs;
}

}  // namespace peerd
