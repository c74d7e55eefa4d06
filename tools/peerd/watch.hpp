// Looks at a mesh each second, as long as it lives, and has the answers to who asks it.
#pragma once

#include <peerd/observer.hpp>
#include <peerd/picture.hpp>

#include <chrono>
#include <condition_variable>
#include <memory>
#include <mutex>
#include <set>
#include <string>
#include <thread>
#include <vector>

namespace peerd {

/// Thread-safe. Asking it costs the mesh nothing. When the member at `options.address` goes, the others are asked; when nobody answers, it says why
/// and goes on trying.
class watch {
public:
    /// Throws nothing for a mesh that is not there.
    explicit watch(const mesh_options& options);
    ~watch();
    watch(const watch&) = delete;
    watch& operator=(const watch&) = delete;

    using text = std::shared_ptr<const std::string>;
    /// picture::state, as JSON.
    text state() const;
    text metrics() const;

private:
    void run();
    void look();
    covey::mesh::view view();
    covey::mesh::view begin();
    void ask_all(const covey::mesh::view& seen);
    void look_through(std::shared_ptr<observer> next);
    void publish();
    bool is_ending() const;

    const mesh_options m_options;
    picture m_picture;
    std::vector<covey::endpoint> m_members;      // where they listen: who answered last first, and who did not at the end
    std::set<covey::peer_id> m_without_actors;   // they are not asked for them again, for that counts there as a call that was refused
    std::set<covey::peer_id> m_without_metrics;  // likewise
    unsigned m_strangers = 0;                    // rounds in a row with a member that the observer has not heard of
    std::chrono::steady_clock::time_point m_next_asking{};

    mutable std::mutex m_mutex;  // guards what follows
    std::condition_variable m_end;
    bool m_is_ending = false;
    std::shared_ptr<observer> m_looking;  // replaced by the thread alone, which may read it without the mutex
    text m_state, m_metrics;
    std::thread m_thread;
};

}  // namespace peerd
