#pragma once

#include <covey/tune/detail/writer_lock.hpp>
#include <covey/tune/error.hpp>

#include <fcntl.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <filesystem>

namespace covey::tune::detail {

writer_lock::writer_lock(const std::string& path, const std::string& kind) {
    const auto refuse = [&](const std::string& why) { throw study_error("tune: the study " + kind + " " + path + " " + why); };
    std::error_code failure;
    m_path = std::filesystem::weakly_canonical(std::filesystem::absolute(path), failure).string() + "-lock";
    if (failure) refuse("cannot be used: " + failure.message());
    constexpr int max_tries = 8;
    for (int i = 0; i < max_tries; ++i) {
        m_file = util::descriptor(::open(m_path.c_str(), O_RDWR | O_CREAT | O_CLOEXEC, 0666));
        if (!m_file || ::flock(m_file.get(), LOCK_EX | LOCK_NB) != 0) {
            if (errno == EWOULDBLOCK) break;
            refuse("cannot be locked: " + std::generic_category().message(errno) + "; name one in a writable directory");
        }
        struct stat held{};
        if (::fstat(m_file.get(), &held) == 0 && held.st_nlink != 0) return;  // otherwise its last holder has just removed it
    }
    refuse("is in use by another run; wait until that has ended, or name another " + kind);
}

writer_lock::~writer_lock() { ::unlink(m_path.c_str()); }

}  // namespace covey::tune::detail
