// Programs that others have sent to this machine, each under the SHA-256 of its bytes.
#pragma once

#include <covey/process/detail/image_files.hpp>
#include <covey/util/files.hpp>

#include <cstdint>
#include <map>
#include <memory>
#include <mutex>
#include <optional>
#include <set>
#include <string>
#include <string_view>

namespace peerd {

using covey::detail::images::hash_of_file;
using covey::detail::images::hasher;
using covey::detail::images::is_hash;
using covey::detail::images::remove_tree;
using covey::detail::images::scratch_directory;

/// Returns why no program in that folder can run and what helps, or an empty text. The folder need not exist.
std::string find_exec_fault(const std::string& directory);

/// A folder that only its owner may enter. A file is hashed before its first use, and again whenever it has been modified. Files with
/// further hard links are in use and are not evicted. Thread-safe; several processes may share the folder.
class program_store {
public:
    /// $XDG_CACHE_HOME/covey/programs, or in ~/.cache.
    static std::string usual_directory();

    /// Makes the folder. `bytes_max`: of all programs together; those that were not used for longest go first. Throws std::runtime_error, with the cure, for
    /// a folder that others may write to.
    program_store(std::string directory, std::uint64_t bytes_max);

    /// The file of the program with that hash; nothing when it is not here. One whose bytes have changed is removed, so that it is sent again.
    std::optional<std::string> find(const std::string& hash);

    /// Returns the absolute path.
    const std::string& directory() const noexcept { return m_directory; }
    /// Returns the parent of the scratch directories that link to files of this store.
    std::string workspaces() const { return m_directory + "/workspaces"; }

    /// As `find`, but does not check the content.
    std::optional<std::string> peek(const std::string& hash);
    /// Replaces the set of files that this process does not evict.
    void pin(std::set<std::string> hashes);

    /// A program that is being received. What was not kept leaves nothing behind.
    class arrival {
    public:
        /// Throws std::runtime_error when the disk is full, or for more bytes than were announced.
        void add(std::string_view bytes);
        /// Throws std::runtime_error unless all has come, and has that hash. Blocks until the file is on disk.
        void keep();

    private:
        friend class program_store;
        arrival(const program_store& store, std::string hash, std::uint64_t bytes);

        std::string m_hash;
        std::uint64_t m_left;
        hasher m_seen;
        covey::util::replacement m_file;
    };
    /// Makes room for it. Throws std::runtime_error for what is no hash, is larger than all programs may be, or has no room on the disk.
    arrival receive(const std::string& hash, std::uint64_t bytes);

private:
    /// The state in which a verified file was left.
    struct stamp {
        std::uint64_t inode = 0;
        std::int64_t bytes = 0;
        std::int64_t modified_ns = 0;
        bool operator==(const stamp&) const = default;
    };

    void make_room(std::uint64_t bytes);
    static std::optional<stamp> stamp_of(const std::string& path);
    /// Marks the file as used if it is verified. `hashed`: its state before it was found to be intact.
    bool touch(const std::string& path, const std::optional<stamp>& hashed);

    const std::string m_directory;
    const std::uint64_t m_bytes_max;
    std::mutex m_mutex;  // one makes room at a time
    std::set<std::string> m_pinned;
    std::mutex m_verified_mutex;
    std::map<std::string, stamp> m_verified;
};

}  // namespace peerd
