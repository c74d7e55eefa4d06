// A file system in memory for the real SQLite, which loses power, tears writes and runs out of space.
#pragma once

#include <covey/core/random.hpp>

#include <sqlite3.h>

#include <algorithm>
#include <cstdint>
#include <cstring>
#include <map>
#include <optional>
#include <string>
#include <utility>
#include <vector>

namespace covey_test {

class simulated_files {
public:
    explicit simulated_files(std::string name) : m_name(std::move(name)), m_vfs(*sqlite3_vfs_find(nullptr)) {
        m_vfs.zName = m_name.c_str();
        m_vfs.pAppData = this;
        m_vfs.szOsFile = sizeof(handle);
        m_vfs.xOpen = open;
        m_vfs.xDelete = [](sqlite3_vfs* vfs, const char* path, int) {
            if (!of(vfs).use_power()) return SQLITE_IOERR;
            of(vfs).m_files.erase(path);
            return SQLITE_OK;
        };
        m_vfs.xAccess = [](sqlite3_vfs* vfs, const char* path, int, int* exists) {
            const auto found = of(vfs).m_files.find(path);
            *exists = found != of(vfs).m_files.end() && !found->second.cached.empty() ? 1 : 0;
            return SQLITE_OK;
        };
        m_vfs.xFullPathname = [](sqlite3_vfs*, const char* path, int size, char* out) {
            sqlite3_snprintf(size, out, "%s", path);
            return SQLITE_OK;
        };
        sqlite3_vfs_register(&m_vfs, 0);
    }
    simulated_files(const simulated_files&) = delete;
    simulated_files& operator=(const simulated_files&) = delete;
    ~simulated_files() { sqlite3_vfs_unregister(&m_vfs); }

    const char* name() const noexcept { return m_name.c_str(); }
    bool has_power() const noexcept { return m_operations_left != 0u; }
    /// The power fails after so many more writes and syncs.
    void fail_after(std::optional<std::uint64_t> operations) { m_operations_left = operations; }

    /// Each 512 bytes of each write since the last sync are kept, lost or garbled. Returns how many writes were torn.
    unsigned restore_power(covey::random_source& random) {
        unsigned torn = 0;
        for (auto& [path, each] : m_files) {
            for (const auto& [offset, bytes] : each.unsynced) {
                const double survival = random.chance(0.5) ? 1.0 : random.uniform();
                torn += survival < 1.0 ? 1 : 0;
                for (std::size_t at = 0; at < bytes.size(); at += 512) {
                    const std::string piece = bytes.substr(at, 512);
                    if (random.chance(survival)) {
                        put(each.durable, offset + at, piece);
                    } else if (random.chance(0.3)) {
                        put(each.durable, offset + at, std::string(piece.size(), '\x5a'));
                    }
                }
            }
            each.unsynced.clear();
            each.cached = each.durable;
        }
        m_operations_left.reset();
        return torn;
    }

    void back_up() { m_backup = m_files; }
    bool has_backup() const noexcept { return !m_backup.empty(); }
    /// Call it while no file is open.
    void restore_backup() { m_files = m_backup; }

    bool is_full = false;
    bool ignores_sync = false;

private:
    struct file {
        std::string cached;
        std::string durable;
        std::vector<std::pair<std::size_t, std::string>> unsynced;
    };
    struct handle {
        sqlite3_file base;
        simulated_files* files;
        file* content;
    };

    static simulated_files& of(sqlite3_vfs* vfs) { return *static_cast<simulated_files*>(vfs->pAppData); }
    static handle& of(sqlite3_file* opened) { return *reinterpret_cast<handle*>(opened); }
    static void put(std::string& to, std::size_t offset, const std::string& bytes) {
        to.resize(std::max(to.size(), offset + bytes.size()));
        to.replace(offset, bytes.size(), bytes);
    }
    bool use_power() {
        if (has_power() && m_operations_left) --*m_operations_left;
        return has_power();
    }

    static int read(sqlite3_file* opened, void* out, int size, sqlite3_int64 offset) {
        const std::string& bytes = of(opened).content->cached;
        const auto wanted = static_cast<std::size_t>(size);
        std::memset(out, 0, wanted);
        const std::size_t count = bytes.copy(static_cast<char*>(out), wanted, std::min(bytes.size(), static_cast<std::size_t>(offset)));
        return count == wanted ? SQLITE_OK : SQLITE_IOERR_SHORT_READ;
    }
    static int write(sqlite3_file* opened, const void* data, int size, sqlite3_int64 offset) {
        const handle& h = of(opened);
        if (!h.files->use_power()) return SQLITE_IOERR_WRITE;
        const std::string bytes(static_cast<const char*>(data), static_cast<std::size_t>(h.files->is_full ? size / 2 : size));
        put(h.content->cached, static_cast<std::size_t>(offset), bytes);
        h.content->unsynced.emplace_back(static_cast<std::size_t>(offset), bytes);
        return h.files->is_full ? SQLITE_FULL : SQLITE_OK;
    }
    static int sync(sqlite3_file* opened, int) {
        const handle& h = of(opened);
        if (!h.files->use_power()) return SQLITE_IOERR_FSYNC;
        if (h.files->ignores_sync) return SQLITE_OK;
        for (const auto& [offset, bytes] : std::exchange(h.content->unsynced, {})) put(h.content->durable, offset, bytes);
        h.content->durable.resize(h.content->cached.size());
        return SQLITE_OK;
    }
    static int open(sqlite3_vfs* vfs, const char* path, sqlite3_file* opened, int flags, int* granted) {
        static const sqlite3_io_methods methods = [] {
            sqlite3_io_methods m{};
            m.iVersion = 1;
            m.xClose = [](sqlite3_file*) { return SQLITE_OK; };
            m.xRead = read;
            m.xWrite = write;
            m.xSync = sync;
            m.xTruncate = [](sqlite3_file* f, sqlite3_int64 size) {
                if (!of(f).files->use_power()) return SQLITE_IOERR_TRUNCATE;
                of(f).content->cached.resize(static_cast<std::size_t>(size));
                return SQLITE_OK;
            };
            m.xFileSize = [](sqlite3_file* f, sqlite3_int64* size) {
                *size = static_cast<sqlite3_int64>(of(f).content->cached.size());
                return SQLITE_OK;
            };
            m.xLock = m.xUnlock = [](sqlite3_file*, int) { return SQLITE_OK; };
            m.xCheckReservedLock = [](sqlite3_file*, int* is_locked) { return *is_locked = 0; };
            m.xFileControl = [](sqlite3_file*, int, void*) { return SQLITE_NOTFOUND; };
            m.xSectorSize = [](sqlite3_file*) { return 512; };
            m.xDeviceCharacteristics = [](sqlite3_file*) { return SQLITE_IOCAP_POWERSAFE_OVERWRITE; };
            return m;
        }();
        of(opened) = {{&methods}, &of(vfs), &of(vfs).m_files[path != nullptr ? path : ""]};
        if (granted != nullptr) *granted = flags;
        return SQLITE_OK;
    }

    std::string m_name;
    sqlite3_vfs m_vfs;
    std::map<std::string, file> m_files, m_backup;
    std::optional<std::uint64_t> m_operations_left;
};

}  // namespace covey_test
