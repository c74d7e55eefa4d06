// Small files that matter: keys and certificates.
#pragma once

#include <covey/core/detail/concat.hpp>
#include <covey/core/error.hpp>
#include <covey/util/files.hpp>

#include <cerrno>
#include <cstddef>
#include <string>
#include <string_view>

#include <fcntl.h>
#include <linux/magic.h>
#include <sys/stat.h>
#include <sys/statfs.h>
#include <sys/statvfs.h>
#include <unistd.h>

namespace covey::net::detail {

inline std::string system_text(int number) { return std::generic_category().message(number); }

/// What is read, for messages: "key file cluster.key".
struct file_name {
    std::string_view what;
    const std::string& path;
    std::string_view if_missing;  ///< what to do when there is no such file

    error fail(errc code, std::string_view why) const { return error(code, covey::detail::concat({what, " ", path, ": ", why})); }
};

enum class read_by : bool { anybody, owner_only };

/// Kubernetes mounts a secret as a read-only tmpfs that belongs to root.
inline bool is_on_secret_mount(int file, const struct stat& info) noexcept {
    struct statfs mount{};
    return info.st_uid == 0 && ::fstatfs(file, &mount) == 0 && mount.f_type == TMPFS_MAGIC && (mount.f_flags & ST_RDONLY) != 0;
}

/// Mode 440 is a deliberate grant to a group, whereas a umask gives 640 or 644 by accident.
inline bool has_secret_mode(mode_t mode) noexcept { return (mode & 0077) == 0 || (mode & 0777) == 0440; }

/// The first `bytes_max` bytes of a regular file. Throws errc::auth_failed, with the path and the cure; also for a secret that others may
/// read. Only one piece of memory ever holds what was read: the string's.
inline std::string read_file(const file_name& name, std::size_t bytes_max, read_by who) {
    const auto fail = [&name](const std::string& why) { return name.fail(errc::auth_failed, why); };
    // Non-blocking, so that a named pipe given by mistake is an error and not a hang.
    const util::descriptor file(::open(name.path.c_str(), O_RDONLY | O_CLOEXEC | O_NONBLOCK));
    if (file.get() < 0) {
        const int number = errno;
        if (number == ENOENT) throw fail(covey::detail::concat({"no such file; ", name.if_missing}));
        throw fail(covey::detail::concat({system_text(number), "; it must be readable by the user that runs the peer"}));
    }
    struct stat info{};
    if (::fstat(file.get(), &info) != 0) throw fail(system_text(errno));
    if (!S_ISREG(info.st_mode)) throw fail("not a regular file");
    if (who == read_by::owner_only && !has_secret_mode(info.st_mode) && !is_on_secret_mount(file.get(), info))
        throw fail(covey::detail::concat({"accessible to other users; run `chmod 600 ", name.path, "`"}));
    std::string text(bytes_max, '\0');
    const std::int64_t length = util::read_all(file.get(), std::as_writable_bytes(std::span(text)));
    if (length < 0) throw fail(system_text(errno));
    text.resize(static_cast<std::size_t>(length));
    return text;
}

/// Writes a new file. Throws errc::bad_argument when it exists or cannot be written; an existing file is never touched.
inline void write_new_file(const file_name& name, std::string_view text, read_by who) {
    const mode_t mode = who == read_by::owner_only ? 0600 : 0644;
    const util::descriptor file(::open(name.path.c_str(), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, mode));
    if (file.get() < 0) {
        const int number = errno;
        if (number == EEXIST)
            throw name.fail(errc::bad_argument, "exists already and is not overwritten; choose another name or remove it first");
        throw name.fail(errc::bad_argument, covey::detail::concat({"cannot be created: ", system_text(number)}));
    }
    if (!util::write_all(file.get(), as_bytes_view(text)) || !util::sync_file(file.get())) {
        const int failure = errno;
        ::unlink(name.path.c_str());  // half a key helps nobody
        throw name.fail(errc::bad_argument, covey::detail::concat({"cannot be written: ", system_text(failure)}));
    }
}

}  // namespace covey::net::detail
