// The lock that lets only one run write a study.
#pragma once

#include <covey/util/files.hpp>

#include <string>

namespace covey::tune::detail {

/// Locks the file PATH-lock, which exists only while a run does or after a kill. SQLite's own exclusive lock would also keep readers out.
class writer_lock {
public:
    /// Throws study_error if another run holds the lock, or its file cannot be created. `kind` is "file" or "folder".
    explicit writer_lock(const std::string& path, const std::string& kind = "file");
    ~writer_lock();
    writer_lock(const writer_lock&) = delete;
    writer_lock& operator=(const writer_lock&) = delete;

private:
    std::string m_path;
    util::descriptor m_file;
};

}  // namespace covey::tune::detail
