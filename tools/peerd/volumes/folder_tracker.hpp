// Finds what a program has changed in a folder, and keeps copies of that while it runs.
#pragma once

#include <peerd/bundles/program_store.hpp>
#include <peerd/volumes/file_copy.hpp>

#include <memory>
#include <set>

namespace peerd {

/// A file is *settled* if any further write would change its stamp: it was neither open for writing nor mapped when that was taken, and the
/// clock had moved on. Each look compares the other files with their copies, byte by byte.
///
/// Not thread-safe. Its functions block, follow no link, and throw std::runtime_error.
class folder_tracker {
public:
    struct place {
        int top = -1;                                     ///< a folder that the program cannot replace, as the program sees it
        std::string path;                                 ///< below that
        std::string upper{};                              ///< if it is in an overlay: where that keeps the writes below `top`
        std::function<bool(const std::string&)> wants{};  ///< as for list_folder; with it, the folder's own mode does not count
    };
    using inode_finder = std::function<std::set<std::int64_t>()>;

    struct changes {
        volumes::local_changes local;              ///< the empty path is the folder itself
        covey::util::descriptor folder;            ///< through which sources may be read
        std::map<std::string, std::string> notes;  ///< what is not committed, and why
        std::string loss;                          ///< of `final_changes`: not empty if that is true of a file with data
    };

    struct look_options {
        std::string scratch;            ///< the parent of the folder for copies
        inode_finder find_mapped{};     ///< empty while the program is paused
        std::function<void()> check{};  ///< is called often, and may throw
        bool skips_unfinished = false;  ///< leaves out new files that are open for writing
        bool is_last = false;           ///< a writer has ended, so files that their owner may not read are made readable
    };
    /// What looks have seen.
    struct sighting {
        bool has_moved = false;   ///< something differs from the look before
        bool has_mapped = false;  ///< a file can change without a trace, and change back
        bool is_whole = true;
        std::optional<volumes::file_stamp> youngest;  ///< if one was too young to show a further change
    };

    /// `base_of` is as for volume_upload.
    folder_tracker(place where, volumes::base_finder base_of);

    const place& where() const noexcept { return m_place; }

    /// Takes the present files as unchanged. The layer must outlive this. @{
    void begin_with_copy();
    void begin_with_layer(const volumes::file_set& layer) { m_layer = &layer; }
    /// @}

    /// Brings the copies up to date, and adds to `seen`. They are the state of one moment if nothing wrote meanwhile.
    void look(const look_options& how, sighting& seen);
    /// Returns true if the last look has found changes since the last `accept`.
    bool has_changes() const;
    /// Returns those. They are valid until the next look.
    changes copied_changes() const;
    /// Call it once they are committed.
    void accept();
    /// The next changes will have this path in any case.
    void doubt(const std::string& path);
    /// Frees their space. The next look makes them again.
    void drop_copies();

    /// Returns true if anything has changed since the last `accept`, or is open for writing.
    bool is_written(const inode_finder& find_mapped);
    /// Returns the paths of which that is true.
    std::set<std::string> written_paths(const inode_finder& find_mapped, bool counts_folders);
    /// Returns a path whose stamp differs from the accepted one, or an empty text. It opens no file.
    std::string find_touched_path();
    /// Takes a path as committed with that stamp, or as absent.
    void adopt(const std::string& path, std::optional<volumes::file_stamp> stamp);
    /// For a folder that nobody writes any more.
    changes final_changes();
    /// Gives a new folder all files of such a one, by hard links where it can. `layer`: the folder with the files of the layer.
    void keep_in(const std::string& target, const std::string& layer);

private:
    struct private_copy;
    struct taken_entry {
        volumes::local_file seen;
        std::shared_ptr<private_copy> copy;  // of a file
        std::uint64_t revision = 0;          // of that
        bool is_settled = false;
        bool is_changed = false;
    };
    struct pass;

    covey::util::descriptor open_root();
    covey::util::descriptor open_upper() const;
    volumes::folder_listing list(int root) const;
    volumes::folder_listing list_all(int root) const;
    void take(const std::string& path, const volumes::local_file& listed, pass& now);
    bool is_unfinished(const std::string& path, const pass& now) const;
    bool copy_file(const std::string& path, taken_entry& next, pass& now);
    bool is_as_committed(const std::string& path, const taken_entry& taken) const;
    void forget_missing(const volumes::folder_listing& listed, sighting& seen);
    void distrust(const std::string& path);
    void add_top(const volumes::local_file& top, changes& to) const;

    const place m_place;
    const volumes::base_finder m_base_of;
    bool m_trusts_times = true;
    const volumes::file_set* m_layer = nullptr;  // until m_known has it
    volumes::file_stamps m_known;                // as committed
    std::optional<std::uint32_t> m_known_top_mode;

    // What the last look has found.
    std::optional<scratch_directory> m_staging;
    std::map<std::pair<std::uint64_t, std::uint64_t>, std::weak_ptr<private_copy>> m_copies;  // by device and inode, so a rename keeps it
    std::uint64_t m_copies_made = 0;
    std::map<std::string, taken_entry> m_taken;  // what is changed, or not settled
    std::set<std::string> m_gone;
    std::optional<volumes::local_file> m_top;
    std::map<std::string, std::string> m_notes;
};

}  // namespace peerd
