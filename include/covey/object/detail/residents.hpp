// The objects in this process's memory, and which of them make room for others.
#pragma once

#include <covey/object/detail/content.hpp>
#include <covey/object/detail/store.hpp>
#include <covey/task/task.hpp>

#include <cstddef>
#include <list>
#include <memory>
#include <mutex>
#include <vector>

namespace covey::detail {

class object_state;

/// Objects whose bytes lie in the store of this process, first those that were not read for longest. Thread-safe.
class residents {
    using list = std::list<std::weak_ptr<object_state>>;

public:
    /// What an object keeps here.
    class place {
        friend class residents;
        list::iterator m_at;
        bool m_is_taken = false;
    };

    /// Never destroyed, for there may be objects when the program ends.
    static residents& of_process();

    /// Its bytes are in the store, and somebody reads them, or may soon.
    void use(const std::shared_ptr<object_state>& object);
    /// The object ends.
    void remove(place& at) noexcept;

    /// Memory of the store, without pages. If there is none, objects that nobody reads are written to disk, and this blocks so long. Throws
    /// errc::out_of_memory.
    std::shared_ptr<const block> take(std::size_t bytes);
    /// Those that stay only because other processes have mapped them.
    std::vector<std::shared_ptr<object_state>> mapped() const;

private:
    std::size_t spill(std::size_t bytes);

    std::mutex m_turn;  // of who makes room: what one has freed is not for the next
    mutable std::mutex m_mutex;
    list m_all;
};

/// Room for the bytes of an object, for which others are written to disk if need be. Throws errc::out_of_memory.
task<object_memory> take_memory(std::size_t bytes);
/// The same on this thread. It does not ask other processes to release what they have mapped.
object_memory take_memory_blocking(std::size_t bytes);

}  // namespace covey::detail

// What is behind this comes with objects.hpp.
