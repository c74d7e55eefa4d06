// Constructs the members of an actor mesh. Only the constructor calls depend on the actors' type.
#pragma once

#include <covey/actor/detail/mesh_plan.hpp>
#include <covey/actor/spawn_actor.hpp>
#include <covey/core/function.hpp>

#include <cstddef>
#include <cstdint>
#include <memory>
#include <tuple>
#include <utility>
#include <vector>

namespace covey::detail {

template <class T>
std::vector<actor_handle> handles_of(const std::vector<actor<T>>& actors) {
    std::vector<actor_handle> handles(actors.size());
    for (std::size_t i = 0; i < actors.size(); ++i) handles[i] = actors[i].handle();
    return handles;
}

/// Moves the handles out.
template <class T>
std::vector<actor<T>> actors_from(std::vector<actor_handle>& handles) {
    std::vector<actor<T>> actors(handles.size());
    for (std::size_t i = 0; i < handles.size(); ++i) actors[i] = actor<T>(std::move(handles[i]));
    return actors;
}

/// Returns true if each member gets a name or resources of its own, so that a peer cannot construct its share at once.
inline bool is_made_alone(const actor_options& options) noexcept {
    return !ends_with_its_peer(options) || asks_for_something(place_of(options));
}

using member_constructor = function_ref<std::shared_ptr<actor_state>(call_service&)>;

/// Constructs and starts this peer's members concurrently. `on_start` may be null.
task<void> construct_share(const mesh_share* share, member_constructor construct, actor_maker::start_function on_start,
                           std::vector<actor_handle>* made);

/// The remote function for that. Builds match it by name.
template <class T, class... Args>
// NOLINTNEXTLINE(cppcoreguidelines-avoid-reference-coroutine-parameters): the served call owns them
task<std::vector<actor<T>>> make_members(mesh_share share, const Args&... args) {
    const auto construct = [&](call_service& calls) {
        std::tuple<Args...> copy(args...);
        wire::detail::unshare_each(copy);
        return detail::construct_actor<T>(calls, share.mailbox, copy, nullptr);
    };
    std::vector<actor_handle> made;
    co_await construct_share(&share, construct, maker_of<T, Args...>::start_or_null(), &made);
    co_return actors_from<T>(made);
}

/// It and all arguments must outlive the tasks.
class mesh_factory {
public:
    mesh_factory(const mesh_factory&) = delete;
    mesh_factory& operator=(const mesh_factory&) = delete;

    /// Makes all members, or ends those that exist and throws.
    task<void> make_all(const actor_options* options, std::uint64_t count, std::vector<actor_handle>* made) const;

protected:
    mesh_factory() noexcept = default;
    ~mesh_factory() = default;

private:
    struct progress;

    virtual task<void> make_share(const mesh_share* share, std::vector<actor_handle>* made) const = 0;
    /// As spawn_actor does; see is_made_alone.
    virtual task<actor_handle> make_alone(actor_options options) const = 0;

    task<actor_handle> make_member(actor_options options, peer_id preferred) const;

    task<void> make_shares(actor_options options, progress* all) const;
};

template <class T, class... Args>
class typed_mesh_factory final : public mesh_factory {
public:
    explicit typed_mesh_factory(const std::tuple<Args...>& arguments) noexcept : m_arguments(&arguments) {}

private:
    task<void> make_share(const mesh_share* share, std::vector<actor_handle>* made) const override {
        const auto start = [&](const Args&... each) { return remote(on(share->peer), fn<make_members<T, Args...>>, *share, each...); };
        const std::vector<actor<T>> members = co_await std::apply(start, *m_arguments);
        detail::handles_of(members).swap(*made);
    }
    task<actor_handle> make_alone(actor_options options) const override {
        const actor<T> made = co_await detail::spawn_any<T>(options, *m_arguments);
        co_return made.handle();
    }

    const std::tuple<Args...>* m_arguments;
};

}  // namespace covey::detail
