#include <peerd/common/audit_log.hpp>

#include <peerd/common/services.hpp>
#include <peerd/launch/job_report.hpp>

#include <covey/util/files.hpp>

#include <nlohmann/json.hpp>

#include <algorithm>
#include <cstdio>
#include <fstream>
#include <memory>
#include <set>
#include <sstream>

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

namespace peerd {

namespace {

constexpr off_t max_audit_file_bytes = off_t{16} << 20;
constexpr int older_audit_files = 3;
constexpr std::int64_t audit_part_gap_ms = 10'000;
constexpr std::size_t max_audit_text_bytes = 300;

std::string audit_file(const std::string& path, int age) { return age == 0 ? path : path + "." + std::to_string(age); }

}  // namespace

void audit_log::append(const audit_entry& entry, bool is_part) {
    const std::lock_guard lock(m_mutex);
    const audit_entry last = std::exchange(m_last, entry);
    if (is_part && entry.time_ms - last.time_ms < audit_part_gap_ms && last.who == entry.who && last.action == entry.action &&
        last.object == entry.object)
        return;
    struct stat info{};
    if (stat(m_path.c_str(), &info) == 0 && info.st_size >= max_audit_file_bytes) {
        for (int age = older_audit_files; age > 0; --age) std::rename(audit_file(m_path, age - 1).c_str(), audit_file(m_path, age).c_str());
        info.st_size = 0;
    }
    const nlohmann::json fields{{"version", 1},           {"time_ms", entry.time_ms}, {"who", entry.who},  {"action", entry.action},
                                {"object", entry.object}, {"detail", entry.detail},   {"daemon", m_daemon}};
    std::string line = fields.dump(-1, ' ', false, nlohmann::json::error_handler_t::replace) + "\n";
    if (std::ssize(m_unreplicated) < max_audit_file_bytes) m_unreplicated += line;
    if (m_on_entry) m_on_entry();
    const covey::util::descriptor file(open(m_path.c_str(), O_RDWR | O_CREAT | O_APPEND | O_CLOEXEC, 0600));
    // A crash or a full disk may have cut the last line.
    if (char end = '\n'; info.st_size != 0 && pread(file.get(), &end, 1, info.st_size - 1) == 1 && end != '\n') line.insert(0, "\n");
    if (!file || !covey::util::write_all(file.get(), covey::as_bytes_view(line)))
        std::fprintf(stderr, "peerd: cannot write to %s: %s", m_path.c_str(), line.c_str());
}

std::vector<audit_entry> audit_log::read(const caller& reader, std::size_t limit, const std::string& replicated) const {
    std::vector<std::unique_ptr<std::istream>> sources;
    sources.push_back(std::make_unique<std::istringstream>(replicated));
    std::unique_lock lock(m_mutex);
    for (int age = 0; age <= older_audit_files; ++age) sources.push_back(std::make_unique<std::ifstream>(audit_file(m_path, age)));
    const std::string own = m_daemon;
    lock.unlock();
    std::set<audit_entry> all;
    for (const std::unique_ptr<std::istream>& source : sources) {
        for (std::string line; std::getline(*source, line);) {
            try {
                const nlohmann::json fields = nlohmann::json::parse(line);
                audit_entry entry{fields.at("time_ms"), fields.at("who"),    fields.at("action"),
                                  fields.at("object"),  fields.at("detail"), fields.value("daemon", own)};
                if (reader.owns(entry.object) || entry.who == reader.name) all.insert(std::move(entry));
                if (all.size() > limit) all.erase(all.begin());
            } catch (const nlohmann::json::exception&) {
                // It was cut.
            }
        }
    }
    return {all.begin(), all.end()};
}

void audit_log::connect(std::string daemon, std::function<void()> on_entry) {
    const std::lock_guard lock(m_mutex);
    m_daemon = std::move(daemon);
    m_on_entry = std::move(on_entry);
}

std::string audit_log::unreplicated(std::size_t bytes) const {
    const std::lock_guard lock(m_mutex);
    return m_unreplicated.substr(0, std::min(m_unreplicated.find('\n', bytes), m_unreplicated.size()) + 1);
}

void audit_log::note_replicated(std::size_t bytes) {
    const std::lock_guard lock(m_mutex);
    m_unreplicated.erase(0, bytes);
}

void audit(const caller& who, std::string action, std::string object, std::string detail, bool is_part) {
    for (std::string* const each : {&object, &detail}) each->resize(std::min(each->size(), max_audit_text_bytes));
    if (auto* const log = find_service<audit_log>())
        log->append({wall_clock_ms(), who.name, std::move(action), std::move(object), std::move(detail)}, is_part);
}

}  // namespace peerd
