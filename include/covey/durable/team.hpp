// durable::run_team: a team whose commits outlive all its processes.
#pragma once

#include <covey/core/hash.hpp>
#include <covey/durable/detail/step_function.hpp>
#include <covey/durable/error.hpp>
#include <covey/durable/options.hpp>
#include <covey/place/team.hpp>
#include <covey/storage/error.hpp>

#include <cstdint>
#include <memory>
#include <string>
#include <string_view>
#include <tuple>
#include <type_traits>
#include <typeinfo>
#include <utility>

namespace covey::durable {

/// The options of `durable::run_team`.
struct team_options {
    /// The number of ranks and the resources of each.
    covey::team_options team{};
    /// Where the commits are stored. By default, in the folder of the submitted job.
    open_options storage{};
    /// Only every n-th commit is stored; the others stay in memory.
    unsigned store_every = 1;
    /// Counts as part of the function. Raise it when a change of the body or of a type's fields makes stored commits invalid.
    std::uint32_t version = 0;
};

namespace detail {

/// `function` and `arguments` identify the computation.
std::shared_ptr<commit_archive> make_team_archive(std::string_view name, const team_options& options, std::uint64_t function,
                                                  std::string_view arguments);

template <class Function>
struct team_signature {};
template <class R, class... Ps>
struct team_signature<task<R> (*)(covey::team&, Ps...)> {
    using arguments = std::tuple<wire::owned_t<std::decay_t<Ps>>...>;

    static std::string canonical_bytes(const arguments& values) {
        const std::string bytes = std::apply([](const auto&... each) { return encode(each...); }, values);
        const canonicalizer normalize = canonicalizer_of<wire::owned_t<std::decay_t<Ps>>...>();
        return normalize != nullptr ? normalize(bytes) : bytes;
    }
};

}  // namespace detail

/// Runs a team as `covey::run_team` does, and also writes its commits to storage under `name`. A later run continues from the last stored
/// commit, with any number of ranks, and so does this one if a part of a commit is lost with all its copies.
///
/// Also throws `suspended` if the commit is of another function, version or arguments, `fenced` once a later run has begun, and
/// storage::storage_error. Arguments and committed values cannot hold handles.
template <auto F, class... Args>
    requires std::constructible_from<typename detail::team_signature<decltype(F)>::arguments, Args&&...>
auto run_team(std::string_view name, const team_options& options, covey::detail::fn_t<F> function, Args&&... args) {
    using signature = detail::team_signature<decltype(F)>;
    wire::detail::refuse_sliced_in(std::type_identity<typename signature::arguments>(), args...);
    typename signature::arguments values(std::forward<Args>(args)...);
    const std::uint64_t identity = hash_combine(fnv1a(typeid(detail::function_name<F>).name()), options.version);
    std::shared_ptr<commit_archive> archive = detail::make_team_archive(name, options, identity, signature::canonical_bytes(values));
    return std::apply([&](auto&... each) { return covey::run_team(options.team, std::move(archive), function, std::move(each)...); },
                      values);
}

}  // namespace covey::durable
