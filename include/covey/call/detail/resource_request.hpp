// What a call asks of the peer that it runs on: who it is, what it is like, and what it has left.
#pragma once

#include <covey/call/detail/request_ptr.hpp>
#include <covey/call/options.hpp>
#include <covey/core/bytes.hpp>
#include <covey/mesh/view.hpp>

#include <algorithm>
#include <cstdint>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

namespace covey::detail {

/// Formats thousandths as "1.5".
std::string decimal(std::uint64_t thousandths);

/// Resources that a peer has, or that are taken of it.
struct quantities {
    std::uint32_t cores = 0;  // thousandths
    std::uint32_t gpus = 0;   // thousandths
    std::uint32_t memory_mib = 0;
    std::vector<std::pair<std::string, std::uint32_t>> named{};
    std::uint64_t reservation = 0;  // it has been taken before, under this number

    static constexpr std::size_t named_max = 16;

    friend bool operator==(const quantities&, const quantities&) = default;

    /// Nothing at all.
    bool empty() const noexcept { return cores == 0 && gpus == 0 && memory_mib == 0 && named.empty() && reservation == 0; }
    std::uint32_t of(std::string_view name) const noexcept;
    bool names(std::string_view name) const noexcept;
    bool fits_into(const quantities& total) const noexcept { return cores <= total.cores && fits_without_cores(total); }
    bool fits_without_cores(const quantities& total) const noexcept;
    bool has_only_cores() const noexcept { return gpus == 0 && memory_mib == 0 && named.empty(); }
    /// Returns true if both need some of the same kind of resource.
    bool competes_with(const quantities& other) const noexcept;
    /// So often it fits in there; at most 65,535 times.
    std::size_t times_in(const quantities& total) const noexcept;
    /// "2 gpus and 1 licences".
    std::string text() const;

    /// What a member offers in all. Of one that is there for its GPUs only, and says that it has no threads, nobody counts the cores.
    static quantities of(const mesh::description& m) {
        return {(m.threads != 0 ? m.threads : UINT16_MAX) * 1000u, m.gpus * 1000u, m.memory_mib, m.resources, 0};
    }
    static quantities of_member(const member& m) { return of(m.what()); }

    void append_to(byte_buffer& out) const;
    /// Reads and removes them. Throws errc::bad_message.
    static quantities take(bytes_view& from);
};

/// The resources and placement constraints of a call, actor, gang, team or recomputed object. Owns its data and is serializable.
struct resource_request {
    struct label {
        std::string name;
        std::string value;
        bool is_wanted = true;  // false: any other value, or none
    };

    std::vector<peer_id> among;  // empty: all members
    quantities needs;
    std::vector<label> labels;
    bool spread = false;       // for long-lived work: prefer the eligible peers in turn, instead of the caller's own
    bool avoids_main = false;  // the work may crash its process

    bool empty() const noexcept { return among.empty() && needs.empty() && labels.empty() && !avoids_main; }

    /// Whether it is what is asked for, and has as much at all, free or not. Not whether it is among those named.
    bool suits(const member& m) const {
        return has_labels(m) && may_use(m) && (needs.empty() || needs.fits_into(quantities::of_member(m)));
    }
    bool has_labels(const member& m) const;
    /// One that says that it has no threads is there for who names it or takes a GPU.
    bool may_use(const member& m) const noexcept {
        if (avoids_main && m.role() == member_role::main) return false;
        return m.threads() != 0 || needs.gpus != 0 || !among.empty();
    }
    /// None of these suits, but a peer among them says that it has processes for its GPUs, and one of those would: it has not come yet, or
    /// is being started again.
    bool may_come(const std::vector<const member*>& all) const;
    /// Of members that can be chosen and none of which suits: errc::no_such_resources, saying what is missing.
    [[noreturn]] void throw_impossible(const std::string& function, const std::vector<const member*>& all) const;
};

/// Throws errc::deadlock_suspected for a call whose resources are all held by calls that wait for it or for each other.
[[noreturn]] void throw_resource_deadlock(const std::string& function, const quantities& needs);

/// The label by which a peer says how many processes it has for its GPUs, which are members of their own (see gpu/README.md).
inline constexpr std::string_view gpu_processes_label = "gpu_processes";
/// And that by which each of them names this peer.
inline constexpr std::string_view gpu_process_label = "gpu_process_of";
/// Whether some that `of` has are no members now: they have not come yet, or are being started again.
bool are_gpu_processes_missing(const member& of, const std::vector<member>& all);
/// So long one waits for them where nothing else helps.
inline constexpr duration gpu_process_patience = std::chrono::seconds(30);

/// Removes the others if there are such.
template <class Which>
void prefer(std::vector<const member*>& all, Which which) {
    if (std::any_of(all.begin(), all.end(), which)) std::erase_if(all, [which](const member* m) { return !which(m); });
}

}  // namespace covey::detail

#ifndef COVEY_COMPILED
#include <covey/call/impl/resource_request.ipp>
#endif
