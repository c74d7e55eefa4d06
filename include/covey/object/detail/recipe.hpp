// How an object was made, so that it can be made again when it is lost.
#pragma once

#include <covey/core/bytes.hpp>
#include <covey/object/detail/inner_objects.hpp>
#include <covey/object/detail/object_id.hpp>
#include <covey/task/task.hpp>

#include <atomic>
#include <cstddef>
#include <memory>
#include <vector>

namespace covey::detail {

/// A function that may run again, and its arguments as they would travel. Objects among these are not kept for it: who knows how they were made makes
/// them again too, and only the others stay. As Ray does (Moritz et al., "Ray: A Distributed Framework for Emerging AI Applications", OSDI 2018), but
/// bounded: there is none for large arguments, nor for what would take too many steps.
class recipe {
public:
    recipe(const recipe&) = delete;
    recipe& operator=(const recipe&) = delete;
    virtual ~recipe();

    /// A new object with an equal value. Throws what the function and calls throw.
    virtual task<std::shared_ptr<object_state>> make() const = 0;
    /// The handle of that object is to be kept as long as its bytes are: others' handles may be among them.
    virtual bool has_handles() const noexcept = 0;

protected:
    /// An object whose handle is among the arguments.
    struct ingredient {
        object_info about;
        std::shared_ptr<object_state> itself;  // null: it can be made again
        std::shared_ptr<const recipe> made_by;
    };
    struct ingredients {
        byte_buffer bytes;
        std::vector<ingredient> objects;
        unsigned steps = 1;

        ingredients(byte_buffer arguments, const inner_objects& among_them);
        bool is_too_much() const noexcept;
    };
    explicit recipe(ingredients all) noexcept;

    bytes_view arguments() const noexcept { return m_all.bytes.view(); }
    /// Those whose handles are among the arguments, for this peer to answer for as long as they are here.
    std::shared_ptr<const void> revive(const task_context& here) const;

private:
    static inline std::atomic<std::size_t> bytes_of_all{0};

    const ingredients m_all;
};

/// Whoever has called for an object can make it again, and answers for it when this peer has gone.
void let_remember(object_state& made, peer_id who);
/// For an object that has no lineage. If no peer can store a replica now, the repair of replicas makes up for it.
task<void> replicate_if_possible(std::shared_ptr<object_state> made);
/// This peer can make it again.
void remember(const object_state& made, std::shared_ptr<const recipe> how);

}  // namespace covey::detail

#ifndef COVEY_COMPILED
#include <covey/object/impl/recipe.ipp>
#endif
