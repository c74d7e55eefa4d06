// Finds what a program has changed in a folder, also while it runs.
#pragma once

#include <peerd/storage/open_files.hpp>

#include <set>

namespace peerd {

/// Not thread-safe. Its functions block, follow no link, and throw std::runtime_error.
class folder_tracker {
public:
    struct place {
        int top = -1;                                     ///< a folder that the program cannot replace, as the program sees it
        std::string path;                                 ///< below that
        std::string upper{};                              ///< if it is in an overlay: where that keeps the writes below `top`
        std::function<bool(const std::string&)> wants{};  ///< as for list_folder
    };
    using base_finder = std::function<const volumes::file_entry*(const std::string&)>;

    struct changes {
        volumes::local_changes local;
        volumes::file_stamps stamps;                 ///< of those that are no removals
        std::vector<covey::util::descriptor> files;  ///< through which sources are read
        std::map<std::string, std::string> notes;    ///< what is not committed, and why
    };

    /// `base_of` is as for volume_upload.
    folder_tracker(place where, base_finder base_of) : m_place(std::move(where)), m_base_of(std::move(base_of)) {}

    /// Takes the present files as unchanged. @{
    void begin_with_copy();
    void begin_with_layer(const volumes::file_set& layer);
    /// @}

    /// For a folder that nobody writes any more.
    changes final_changes() const;
    /// Copies the changed files into `staging` until the copies match the folder at one moment. A file that is open for writing counts as
    /// unchanged, unless it is only appended to. If the folder never rests, each file is still whole and comes with all that is older, and a
    /// removal waits for the next snapshot.
    changes snapshot(const std::string& staging);
    /// Call it once they are committed.
    void accept(const changes& committed);

private:
    struct capture;
    covey::util::descriptor open_root() const;
    volumes::folder_listing list(int root) const;
    bool capture_changed(int root, const volumes::folder_listing& listed, capture& taken) const;
    std::vector<std::string> find_gone(const volumes::folder_listing& listed, const changes& taken) const;
    void capture_open(int root, capture& taken);
    void note_removal(const std::string& path, changes& to) const;
    void forget_renamed(const volumes::folder_listing& listed, capture& taken) const;

    const place m_place;
    const base_finder m_base_of;
    volumes::file_stamps m_known;
    std::map<std::string, open_file_watch> m_open;  // at the last snapshot, as is the next
    std::set<std::string> m_gone;
};

}  // namespace peerd
