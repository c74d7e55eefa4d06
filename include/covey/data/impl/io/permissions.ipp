// Giving a local file or folder the permissions of the one that it replaces.
#pragma once

#include <covey/data/impl/io/storage.ipp>

#include <sys/stat.h>
#include <sys/xattr.h>

namespace covey::data::detail::io {

inline void copy_access_list(const std::string& from, const std::string& to, const char* name) {
    constexpr std::size_t attribute_bytes_max = 65'536;
    const bool has_list = ::getxattr(from.c_str(), name, nullptr, 0) > 0;
    std::string list(has_list ? attribute_bytes_max : 0, '\0');
    const ssize_t size = has_list ? ::getxattr(from.c_str(), name, list.data(), list.size()) : 0;
    if (size <= 0) {
        ::removexattr(to.c_str(), name);  // it may have inherited one
    } else if (::setxattr(to.c_str(), name, list.data(), static_cast<std::size_t>(size), 0) != 0) {
        fail_system(to, "cannot give it the access control list of " + from);
    }
}

/// Copies the mode, the access control lists, the group and, if this user may, the owner. A group that this user cannot assign gets no
/// access. Does nothing on S3, or if `from` does not exist.
inline void copy_permissions(const location& from, const location& to, mode_t added = 0) {
    struct stat wanted = {};
    struct stat own = {};
    if (from.is_remote() || ::stat(from.path.c_str(), &wanted) != 0 || ::stat(to.path.c_str(), &own) != 0) return;
    mode_t mode = (wanted.st_mode & 07777) | added;
    const bool has_both =
        (own.st_uid == wanted.st_uid && own.st_gid == wanted.st_gid) || ::chown(to.path.c_str(), wanted.st_uid, wanted.st_gid) == 0;
    if (!has_both && own.st_gid != wanted.st_gid && ::chown(to.path.c_str(), own.st_uid, wanted.st_gid) != 0) {
        mode &= ~mode_t{S_IRWXG} | (mode & S_IRWXO) << 3;  // as much as everybody else
    }
    copy_access_list(from.path, to.path, "system.posix_acl_access");
    if (S_ISDIR(wanted.st_mode)) copy_access_list(from.path, to.path, "system.posix_acl_default");
    if (::stat(to.path.c_str(), &own) == 0 && (own.st_mode & 07777) == mode) return;  // some file systems refuse every change
    if (::chmod(to.path.c_str(), mode) != 0) fail_system(to.path, "cannot give it the permissions of " + from.path);
}

/// Gives everything in a folder the permissions of its namesake in the folder `old`. A new file gets those of the file `usual`, unless
/// that is empty, and a new folder those of its parent.
inline void copy_all_permissions(const location& old, const location& folder, const std::string& usual, const location& inherited) {
    const location& model = old.info().IsDirectory() ? old : inherited;
    for (const arrow::fs::FileInfo& entry : folder.entries()) {
        const std::string name = entry.base_name();
        std::error_code error;
        if (entry.IsDirectory()) {
            copy_all_permissions(old / name, folder / name, usual, model);
        } else if (!(old / name).info().IsFile()) {
            if (!usual.empty()) copy_permissions({usual}, folder / name);
        } else if (!std::filesystem::equivalent((old / name).path, entry.path(), error)) {
            copy_permissions(old / name, folder / name);
        }
    }
    copy_permissions(model, folder);
}

}  // namespace covey::data::detail::io
