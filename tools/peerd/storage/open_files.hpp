// Decides which of the files that a program keeps open can be committed: those that it only appends to.
#pragma once

#include <covey/durable/detail/volume_transfer.hpp>

namespace peerd {

namespace volumes = covey::durable::detail;

/// One file that is open for writing, as successive commits find it. Not thread-safe.
class open_file_watch {
public:
    enum class verdict : std::uint8_t {
        unchanged,  ///< since its last commit
        undecided,
        appended,   ///< commit it up to the size that it has now
        rewritten,  ///< it keeps its last committed contents until it is closed
    };

    /// `committed` may be null. Blocks. Throws storage_error.
    verdict look(int file, const volumes::local_file& now, const volumes::file_entry* committed);
    /// Call it once the last `appended` is committed.
    void accept() noexcept { m_committed = m_seen; }

private:
    volumes::file_stamp m_seen{}, m_committed{};
    std::optional<std::string> m_hash;  // of what was seen
    unsigned m_looks = 0;
    bool m_has_grown = false;
    verdict m_last = verdict::undecided;
    std::chrono::steady_clock::time_point m_next_look;
};

}  // namespace peerd
