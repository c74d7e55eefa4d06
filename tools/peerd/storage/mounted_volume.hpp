// One volume in a job's workspace.
#pragma once

#include <peerd/storage/folder_tracker.hpp>

#include <optional>

namespace peerd {

/// Not thread-safe.
class mounted_volume {
public:
    /// A commit stages the changes, which stores their contents, and then publishes them, which is quick.
    enum class steps { stage, publish, both };

    mounted_volume(std::string name, volume_store store) : m_name(std::move(name)), m_store(std::move(store)) {}

    const std::string& name() const noexcept { return m_name; }
    /// `fences`: earlier starts of the job can commit nothing from now on.
    covey::task<void> download(std::string folder, bool fences);
    /// Returns why that has failed, or an empty text. `scratch`: where to copy files while the program runs; null after its end.
    covey::task<std::string> commit(const std::string* scratch, steps which = steps::both);

private:
    covey::task<void> stage(const std::string* scratch);
    covey::task<void> publish();

    struct staged_changes {
        folder_tracker::changes found;
        file_set local;
    };

    std::string m_name;
    volume_store m_store;
    file_set m_base;  // each file as it was last downloaded or committed
    std::optional<folder_tracker> m_tracker;
    std::optional<staged_changes> m_staged;
};

}  // namespace peerd
