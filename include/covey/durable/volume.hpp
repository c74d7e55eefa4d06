// volume: a named set of files, shared through storage.
#pragma once

#include <covey/durable/options.hpp>
#include <covey/task/task.hpp>

#include <cstdint>
#include <memory>
#include <string>
#include <string_view>
#include <utility>

namespace covey::durable {

namespace detail {
class mount_state;
}

/// A private local folder with a copy of a volume. Use ordinary file functions in it; others see the changes after commit() and their
/// own reload(). The folder is removed with the last copy of the handle. Thread-safe, but not serializable: each peer mounts by name.
///
/// Operations throw storage::storage_error. Files must not be written while commit() or reload() runs.
class volume {
public:
    /// Downloads the latest version into a new folder. A volume that has no commit is empty. "NAME@3" downloads that version.
    static task<volume> mount(std::string_view name, const volume_options& options = {});

    /// Returns the absolute path of the folder.
    const std::string& path() const noexcept;
    /// Returns the absolute path of a file in it. Throws errc::bad_argument for a path that is absolute or has a ".." component.
    std::string path(std::string_view relative) const;

    /// Publishes the files that were added, changed or removed here, atomically, and returns the latest version. Concurrent commits are
    /// merged by file. Throws `fenced`, and publishes nothing, if another writer has changed one of those files meanwhile, if a later
    /// start of this job has committed, or if a version has been restored since the last reload(). Two writers may create the same file
    /// with the same bytes. Throws errc::bad_argument if the folder has a special or unreadable file.
    task<std::uint64_t> commit() const;
    /// Applies the commits of others to the folder, and returns the latest version. Files with uncommitted changes stay as they are.
    task<std::uint64_t> reload() const;

private:
    explicit volume(std::shared_ptr<detail::mount_state> state) noexcept : m_state(std::move(state)) {}
    static task<volume> load(std::shared_ptr<detail::mount_state> state);

    std::shared_ptr<detail::mount_state> m_state;
};

}  // namespace covey::durable
