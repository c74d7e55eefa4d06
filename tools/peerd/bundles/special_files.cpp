#include <peerd/bundles/special_files.hpp>

#include <peerd/bundles/program_store.hpp>

#include <fstream>

#include <sys/stat.h>

namespace peerd {

namespace {

/// It is shorter if the file is, or cannot be read.
std::string head_of_file(const std::string& path, std::size_t bytes) {
    std::string head(bytes, '\0');
    head.resize(static_cast<std::size_t>(std::ifstream(path, std::ios::binary).read(head.data(), std::ssize(head)).gcount()));
    return head;
}

}  // namespace

bool begins_database(std::string_view head) {
    constexpr std::string_view sqlite_magic{"SQLite format 3\0", 16};
    return head.size() >= sqlite_magic.size() && (head.starts_with(sqlite_magic) || head.substr(8, 4) == "DUCK");
}

std::vector<std::string> find_local_journals(const std::string& path) {
    std::vector<std::string> found;
    for (const char* const suffix : journal_suffixes) {
        struct stat info{};
        if (stat((path + suffix).c_str(), &info) == 0 && S_ISREG(info.st_mode) && info.st_size != 0) found.emplace_back(suffix);
    }
    if (!found.empty() && (covey::detail::images::type_of_target(path) != S_IFREG || !begins_database(head_of_file(path, 16))))
        found.clear();
    return found;
}

bool belongs_to_cluster(const std::string& path) {
    constexpr std::size_t application_id_at = 68, key_line_bytes = 65, max_keys = 16;
    struct stat info{};
    if (lstat(path.c_str(), &info) != 0) return false;
    if (S_ISDIR(info.st_mode)) {
        if (covey::detail::images::type_of(path + "/storage-id") == S_IFREG) return true;
        const std::string records = path + "/state.db";
        if (covey::detail::images::type_of(records) != S_IFREG) return false;
        // A daemon's first header may be only in its write-ahead log.
        return covey::detail::images::type_of(path + "/state.origin") == S_IFREG ||
               head_of_file(records, application_id_at + 4).ends_with("peer");
    }
    if (!S_ISREG(info.st_mode) || (info.st_mode & (S_IRWXG | S_IRWXO)) != 0) return false;
    if (path.ends_with(".key") && covey::detail::images::type_of(path.substr(0, path.rfind('/')) + "/authority.crt") != 0) return true;
    if (path.ends_with("/authority.key") || path.ends_with("/machine.key") || path.ends_with("/person.key")) return true;
    const auto bytes = static_cast<std::size_t>(info.st_size);
    if (bytes % key_line_bytes != 0 || bytes > max_keys * key_line_bytes) return false;
    const std::string line = head_of_file(path, key_line_bytes);
    return line.ends_with('\n') && is_hash(line.substr(0, key_line_bytes - 1));
}

}  // namespace peerd
