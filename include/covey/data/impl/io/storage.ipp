// Durable changes to files and folders, local or on S3.
#pragma once

#include <covey/data/impl/io/location.ipp>
#include <covey/util/files.hpp>

#include <arrow/io/interfaces.h>

#include <cerrno>
#include <cstdio>
#include <system_error>

#include <fcntl.h>
#include <unistd.h>

namespace covey::data::detail::io {

/// Adds the remedy to the message of a failed write if the disk is full.
inline std::string with_space_remedy(std::string cause) {
    for (const int error : {ENOSPC, EDQUOT}) {
        if (cause.find(std::generic_category().message(error)) != std::string::npos) {
            return cause + "; the disk is full: free some space or write to another disk";
        }
    }
    return cause;
}

[[noreturn]] inline void fail_system(const std::string& path, std::string_view doing, int error = errno) {
    fail(path, with_space_remedy(std::string(doing) + ": " + std::generic_category().message(error)));
}

inline util::descriptor open_output(const std::string& path) {
    util::descriptor file(::open(path.c_str(), O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0666));
    if (file) return file;
    if (errno != ENOENT) fail_system(path, "cannot open");
    fail(path, "cannot create the file, because its folder does not exist on this host; the folder must be shared by all hosts");
}

/// Makes a local file, or the entries of a local folder, durable.
inline void sync_path(const location& where) {
    if (!where.is_remote() && !util::sync_path(where.path)) fail_system(where.path, "cannot write to disk");
}

inline void rename_path(const location& from, const location& to) {
    if (std::rename(from.path.c_str(), to.path.c_str()) != 0) fail_system(to.path, "cannot rename " + from.path + " to it");
}

/// Renames with RENAME_EXCHANGE or RENAME_NOREPLACE. Returns false if the file system lacks the flag.
inline bool rename_with(const location& from, const location& to, unsigned flag) {
    if (::renameat2(AT_FDCWD, from.path.c_str(), AT_FDCWD, to.path.c_str(), flag) == 0) return true;
    if (errno == EINVAL || errno == ENOSYS || errno == EOPNOTSUPP) return false;
    fail_system(to.path, "cannot rename " + from.path + " to it");
}

/// Creates a local folder and its parents. S3 needs no folders.
inline void create_folder(const location& folder) {
    if (folder.is_remote() || folder.exists()) return;
    create_folder(folder.parent());
    std::error_code error;
    std::filesystem::create_directory(folder.path, error);
    if (error) fail_system(folder.path, "cannot create the folder", error.value());
    sync_path(folder.parent());
}

/// Creates or replaces a small file atomically and durably.
inline void store(const location& file, std::string_view text) {
    if (file.is_remote()) {
        const auto stream = file.value_of(file.system()->OpenOutputStream(file.native()), "cannot create the file");
        file.check(stream->Write(text), "cannot write the file");
        file.check(stream->Close(), "cannot write the file");
        return;
    }
    try {
        util::replacement(file.path, {.single_writer = true}).write(text).commit();
    } catch (const std::system_error& e) {
        fail_system(file.path, "cannot write the file", e.code().value());
    }
}

/// Removes a file or a folder, if it exists.
inline void remove_path(const location& where) {
    if (where.is_remote()) {
        const arrow::fs::FileInfo info = where.info();
        if (info.IsFile()) where.check(where.system()->DeleteFile(where.native()), "cannot remove the file");
        if (info.IsDirectory()) where.check(where.system()->DeleteDir(where.native()), "cannot remove the folder");
        return;
    }
    // A late task may create or remove a file in the folder meanwhile.
    std::error_code error;
    for (int attempt = 0; attempt < 4; ++attempt) {
        std::filesystem::remove_all(where.path, error);
        if (!error) return;
    }
    fail_system(where.path, "cannot remove it", error.value());
}

/// Gives a file a second name, or else copies it.
inline void duplicate(const location& from, const location& to, std::int64_t bytes) {
    constexpr std::int64_t server_copy_max = std::int64_t{5} << 30;
    if (!from.is_remote() && ::link(from.path.c_str(), to.path.c_str()) == 0) return;
    const file_system_ptr system = from.system();
    if (!from.is_remote() || bytes < server_copy_max) {
        to.check(system->CopyFile(from.native(), to.native()), "cannot copy the staged file");
        sync_path(to);
        return;
    }
    const auto input = from.value_of(system->OpenInputStream(from.native()), "cannot open the staged file");
    const auto output = to.value_of(system->OpenOutputStream(to.native()), "cannot create the file");
    try {
        for (std::int64_t copied = 0; copied < bytes;) {
            const auto chunk = from.value_of(input->Read(16 << 20), "cannot read the staged file");
            if (chunk->size() == 0) fail(from.path, "the staged file is truncated; write the output again");
            to.check(output->Write(chunk), "cannot write the file");
            copied += chunk->size();
        }
        to.check(output->Close(), "cannot write the file");
    } catch (...) {
        (void)output->Abort();
        throw;
    }
}

}  // namespace covey::data::detail::io
