#include <peerd/bundles/program_store.hpp>

#include <peerd/common/disk_space.hpp>
#include <peerd/common/failure.hpp>
#include <peerd/launch/control_group.hpp>

#include <algorithm>
#include <cerrno>
#include <chrono>
#include <filesystem>
#include <stdexcept>
#include <system_error>
#include <utility>
#include <vector>

#include <fcntl.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

namespace peerd {

namespace {

namespace fs = std::filesystem;

constexpr std::string_view partial_end = ".part";
/// A program that is still being received by then has been given up by a process that was killed.
constexpr auto partial_lifetime = std::chrono::hours(1);

std::string text_of(int error) { return std::generic_category().message(error); }

std::string in_mib(std::uint64_t bytes) { return std::to_string((bytes + (1u << 20) - 1) >> 20) + " MiB"; }

}  // namespace

std::string program_store::usual_directory() {
    const std::string cache = covey::detail::images::user_cache_directory();
    if (cache.empty()) throw_failure(failure_code::failed, "HOME is not set", "choose a program cache with --programs DIRECTORY");
    return cache + "/programs";
}

std::string find_exec_fault(const std::string& directory) {
    struct statvfs disk{};
    for (fs::path each = fs::absolute(directory); statvfs(each.c_str(), &disk) != 0 && each != "/";) each = each.parent_path();
    if ((disk.f_flag & ST_NOEXEC) == 0) return {};
    return "the program cache " + directory + " is mounted noexec; give peerd up another with --programs DIRECTORY, or under systemd " +
           "add it to the unit's ExecPaths=";
}

program_store::program_store(std::string directory, std::uint64_t bytes_max)
    : m_directory(fs::absolute(std::move(directory))), m_bytes_max(bytes_max) {
    if (covey::detail::images::make_private_directory(m_directory)) return;
    const unsigned type = covey::detail::images::type_of_target(m_directory);
    if (type == 0) throw std::runtime_error("the folder for programs, " + m_directory + ", cannot be created");
    if (type != S_IFDIR)
        throw_failure(failure_code::failed, m_directory + " is not a directory", "choose a program cache with --programs DIRECTORY");
    throw_failure(failure_code::failed, "others may use " + m_directory + ", so programs cannot be kept there",
                  "make it your own, with chmod 700, or name another with --programs DIRECTORY");
}

std::optional<std::string> program_store::find(const std::string& hash) {
    if (!is_hash(hash)) throw std::runtime_error("\"" + hash + "\" is not a SHA-256 hash");
    const std::string path = m_directory + "/" + hash;
    if (touch(path, std::nullopt)) return path;
    try {
        const std::optional<stamp> before = stamp_of(path);
        if (hash_of_file(path) == hash) {
            touch(path, before);
            return path;
        }
    } catch (const std::system_error& e) {
        if (e.code() == std::errc::no_such_file_or_directory) return std::nullopt;
        throw;  // it may be read another time
    }
    unlink(path.c_str());
    return std::nullopt;
}

std::optional<program_store::stamp> program_store::stamp_of(const std::string& path) {
    struct stat info{};
    if (stat(path.c_str(), &info) != 0) return std::nullopt;
    return stamp{info.st_ino, info.st_size, info.st_mtim.tv_sec * 1'000'000'000 + info.st_mtim.tv_nsec};
}

bool program_store::touch(const std::string& path, const std::optional<stamp>& hashed) {
    constexpr std::size_t max_verified = 4096;
    const std::lock_guard lock(m_verified_mutex);
    std::optional<stamp> state = stamp_of(path);
    const auto known = m_verified.extract(path);
    if (!state || (state != hashed && (known.empty() || *state != known.mapped()))) return false;
    // No write produces this exact time again. A file system that rounds it never matches, so its files are always hashed.
    timespec now{};
    clock_gettime(CLOCK_REALTIME, &now);
    const timespec times[] = {now, now};
    utimensat(AT_FDCWD, path.c_str(), times, 0);
    state->modified_ns = now.tv_sec * 1'000'000'000 + now.tv_nsec;
    if (m_verified.size() >= max_verified) m_verified.clear();
    m_verified.emplace(path, *state);
    return true;
}

std::optional<std::string> program_store::peek(const std::string& hash) {
    if (!is_hash(hash)) throw std::runtime_error("\"" + hash + "\" is not a SHA-256 hash");
    std::string path = m_directory + "/" + hash;
    if (touch(path, std::nullopt) || utimensat(AT_FDCWD, path.c_str(), nullptr, 0) == 0) return path;
    return std::nullopt;
}

void program_store::pin(std::set<std::string> hashes) {
    const std::lock_guard lock(m_mutex);
    m_pinned = std::move(hashes);
}

program_store::arrival program_store::receive(const std::string& hash, std::uint64_t bytes) {
    if (!is_hash(hash)) throw std::runtime_error("\"" + hash + "\" is not a SHA-256 hash");
    if (bytes > m_bytes_max) {
        throw std::runtime_error("a program of " + in_mib(bytes) + " exceeds the program cache size of " + in_mib(m_bytes_max) +
                                 " (peerd up --programs-mib)");
    }
    make_room(bytes);
    require_room_for_job("a program", m_directory, bytes);
    return {*this, hash, bytes};
}

void program_store::make_room(std::uint64_t bytes) {
    struct known {
        fs::file_time_type used;
        std::uint64_t bytes;
        fs::path path;
    };
    const std::lock_guard lock(m_mutex);
    scratch_directory::remove_abandoned(workspaces());
    std::vector<known> all;
    std::uint64_t sum = bytes;
    std::uint64_t in_use = 0;
    std::error_code why;
    for (const fs::directory_entry& each : fs::directory_iterator(m_directory, why)) {
        const known k{each.last_write_time(why), each.file_size(why), each.path()};
        if (why) continue;  // another process has removed it
        if (k.path.extension() == partial_end) {
            if (fs::file_time_type::clock::now() - k.used > partial_lifetime) fs::remove(k.path, why);
        } else if (is_hash(k.path.filename().string())) {
            sum += k.bytes;
            if (m_pinned.contains(k.path.filename()) || (each.hard_link_count(why) > 1 && !why)) {
                in_use += k.bytes;
            } else {
                all.push_back(k);
            }
        }
    }
    if (in_use + bytes > m_bytes_max) {
        throw host_fault("no space for " + in_mib(bytes) + " in the program cache: jobs and apps use " + in_mib(in_use) + " of " +
                         in_mib(m_bytes_max) + " (peerd up --programs-mib)");
    }
    std::ranges::sort(all, {}, &known::used);
    for (const known& oldest : all) {
        if (sum <= m_bytes_max) return;
        // Where it runs it goes on: its file is there until the last process that has it has ended.
        fs::remove(oldest.path, why);
        sum -= oldest.bytes;
    }
}

program_store::arrival::arrival(const program_store& store, std::string hash, std::uint64_t bytes)
    : m_hash(std::move(hash)), m_left(bytes), m_file(store.m_directory + "/" + m_hash, {.mode = S_IRWXU}) {
    // Now rather than halfway: who sends it hears at once that there is no room.
    const int error = bytes == 0 ? 0 : posix_fallocate(m_file.get(), 0, static_cast<off_t>(bytes));
    if (error == ENOSPC || error == EFBIG || error == EDQUOT) {
        throw host_fault("no space for a program of " + in_mib(bytes) + " in " + store.m_directory + ": " + text_of(error));
    }
}

void program_store::arrival::add(std::string_view bytes) {
    if (bytes.size() > m_left)
        throw_failure(failure_code::conflict, "the program is longer than was announced: it has changed while it was sent");
    m_left -= bytes.size();
    m_seen.add(bytes);
    m_file.write(bytes);
}

void program_store::arrival::keep() {
    if (m_left != 0 || m_seen.finish() != m_hash)
        throw_failure(failure_code::conflict, "SHA-256 mismatch: the program has changed while it was sent");
    m_file.commit();
}

}  // namespace peerd
