#include <peerd/storage/untrusted_write.hpp>

#include <covey/durable/detail/folder.hpp>
#include <covey/storage/detail/keys.hpp>
#include <covey/util/files.hpp>

#include <cerrno>
#include <cstdio>

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

namespace peerd {

namespace {

/// A name that listings leave out. An entry has it until it has its owner, so a job never meets one that it cannot use.
class temporary_entry {
public:
    /// `removal`: the flags of unlinkat.
    temporary_entry(int parent, int removal) : m_parent(parent), m_removal(removal) {}
    temporary_entry(const temporary_entry&) = delete;
    temporary_entry& operator=(const temporary_entry&) = delete;
    ~temporary_entry() {
        const int code = errno;
        unlinkat(m_parent, name(), m_removal);
        errno = code;
    }

    const char* name() const noexcept { return m_name.c_str(); }

private:
    const int m_parent, m_removal;
    const std::string m_name = std::string(covey::storage::detail::temporary_prefix) + covey::storage::detail::random_token();
};

// These fail with errno set.

covey::util::descriptor open_subfolder(int parent, const char* name) {
    return covey::util::descriptor(openat(parent, name, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC));
}

bool give_to_owner(int file, const struct stat& top) { return top.st_uid == geteuid() || fchown(file, top.st_uid, top.st_gid) == 0; }

covey::util::descriptor find_or_make_subfolder(int parent, const std::string& name, const struct stat& top) {
    covey::util::descriptor found = open_subfolder(parent, name.c_str());
    if (found || errno != ENOENT) return found;
    const temporary_entry entry(parent, AT_REMOVEDIR);
    if (mkdirat(parent, entry.name(), 0700) != 0) return covey::util::descriptor();
    const covey::util::descriptor made = open_subfolder(parent, entry.name());
    if (!made || !give_to_owner(made.get(), top)) return covey::util::descriptor();
    if (renameat(parent, entry.name(), parent, name.c_str()) != 0 && errno != ENOTEMPTY && errno != EEXIST)
        return covey::util::descriptor();
    return covey::util::sync_file(parent) ? open_subfolder(parent, name.c_str()) : covey::util::descriptor();
}

/// Returns nothing for a failure.
std::optional<bool> try_write(int folder, const std::string& key, covey::bytes_view head, covey::bytes_view body, bool replaces) {
    struct stat top{}, status{};
    covey::util::descriptor parent = open_subfolder(folder, ".");
    if (!parent || fstat(parent.get(), &top) != 0) return std::nullopt;
    std::size_t begin = 0;
    for (std::size_t end = key.find('/'); end != std::string::npos; end = key.find('/', begin)) {
        parent = find_or_make_subfolder(parent.get(), key.substr(begin, end - begin), top);
        if (!parent || fstat(parent.get(), &status) != 0) return std::nullopt;
        if (status.st_uid != top.st_uid) {
            errno = EACCES;
            return std::nullopt;
        }
        begin = end + 1;
    }
    const std::string name = key.substr(begin);
    const temporary_entry entry(parent.get(), 0);
    const covey::util::descriptor file(openat(parent.get(), entry.name(), O_WRONLY | O_CREAT | O_EXCL | O_NOFOLLOW | O_CLOEXEC, 0600));
    if (!file || !give_to_owner(file.get(), top)) return std::nullopt;
    if (!covey::util::write_all(file.get(), head) || !covey::util::write_all(file.get(), body)) return std::nullopt;
    if (!covey::util::sync_file(file.get())) return std::nullopt;
    const bool is_written = replaces ? renameat(parent.get(), entry.name(), parent.get(), name.c_str()) == 0
                                     : linkat(parent.get(), entry.name(), parent.get(), name.c_str(), 0) == 0;
    if ((!is_written && (replaces || errno != EEXIST)) || !covey::util::sync_file(parent.get())) return std::nullopt;
    return is_written;
}

}  // namespace

bool write_untrusted(int folder, const std::string& key, covey::bytes_view head, covey::bytes_view body, covey::storage::write_mode mode) {
    constexpr int max_attempts = 20;  // replicas remove empty folders
    for (int attempt = 1;; ++attempt) {
        const std::optional<bool> is_written = try_write(folder, key, head, body, mode == covey::storage::write_mode::replace);
        if (is_written.has_value()) return *is_written;
        if ((errno != ENOENT && errno != ESTALE) || attempt == max_attempts) covey::durable::detail::throw_file_error("write", key);
    }
}

}  // namespace peerd
