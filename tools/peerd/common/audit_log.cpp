#include <peerd/common/audit_log.hpp>

#include <peerd/common/services.hpp>
#include <peerd/launch/job_report.hpp>

#include <covey/util/files.hpp>

#include <nlohmann/json.hpp>

#include <algorithm>
#include <cstdio>
#include <deque>
#include <fstream>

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
    const nlohmann::json fields{{"version", 1},           {"time_ms", entry.time_ms}, {"who", entry.who},
                                {"action", entry.action}, {"object", entry.object},   {"detail", entry.detail}};
    std::string line = fields.dump(-1, ' ', false, nlohmann::json::error_handler_t::replace) + "\n";
    const covey::util::descriptor file(open(m_path.c_str(), O_RDWR | O_CREAT | O_APPEND | O_CLOEXEC, 0600));
    // A crash or a full disk may have cut the last line.
    if (char end = '\n'; info.st_size != 0 && pread(file.get(), &end, 1, info.st_size - 1) == 1 && end != '\n') line.insert(0, "\n");
    if (!file || !covey::util::write_all(file.get(), covey::as_bytes_view(line)))
        std::fprintf(stderr, "peerd: cannot write to %s: %s", m_path.c_str(), line.c_str());
}

std::vector<audit_entry> audit_log::read(const caller& reader, std::size_t limit) const {
    std::vector<std::ifstream> files;
    {
        const std::lock_guard lock(m_mutex);
        for (int age = 0; age <= older_audit_files; ++age) files.emplace_back(audit_file(m_path, age));
    }
    std::vector<audit_entry> all;
    for (std::ifstream& file : files) {
        std::deque<audit_entry> latest;
        for (std::string line; all.size() < limit && std::getline(file, line);) {
            try {
                const nlohmann::json fields = nlohmann::json::parse(line);
                audit_entry entry{fields.at("time_ms"), fields.at("who"), fields.at("action"), fields.at("object"), fields.at("detail")};
                if (!reader.owns(entry.object) && entry.who != reader.name) continue;
                latest.push_back(std::move(entry));
                if (all.size() + latest.size() > limit) latest.pop_front();
            } catch (const nlohmann::json::exception&) {
                // It was cut.
            }
        }
        all.insert(all.begin(), latest.begin(), latest.end());
    }
    return all;
}

void audit(const caller& who, std::string action, std::string object, std::string detail, bool is_part) {
    for (std::string* const each : {&object, &detail}) each->resize(std::min(each->size(), max_audit_text_bytes));
    if (auto* const log = find_service<audit_log>())
        log->append({wall_clock_ms(), who.name, std::move(action), std::move(object), std::move(detail)}, is_part);
}

}  // namespace peerd
