#pragma once

#include <covey/core/hash.hpp>
#include <covey/libtorch/detail/generators.hpp>
#include <covey/libtorch/detail/warning.hpp>
#include <covey/libtorch/device.hpp>
#include <covey/libtorch/state.hpp>
#include <covey/libtorch/tensor.hpp>
#include <covey/place/team.hpp>
#include <covey/train/session.hpp>

#include <ATen/Context.h>

#include <algorithm>
#include <mutex>
#include <optional>
#include <unordered_map>
#include <vector>

namespace covey::libtorch {

namespace detail {

inline std::optional<std::uint64_t>& own_seed_of(const at::Generator& generator) {
    static std::mutex mutex;  // guards the map; each generator's own mutex guards its entry
    static std::unordered_map<c10::Device, std::optional<std::uint64_t>> seeds;
    const std::lock_guard lock(mutex);
    return seeds[generator.device()];
}

/// Calls `use(generator, own_seed)` with exclusive access to a default generator. `own_seed` is the last that the library gave it.
template <class Use>
void with_generator(c10::Device device, const Use& use) {
    at::Generator generator = at::globalContext().defaultGenerator(device);
    const std::lock_guard lock(generator.mutex());
    use(generator, own_seed_of(generator));
}

inline void mix_seed(at::Generator& generator, c10::Device device, std::size_t rank) {
    const std::uint64_t of_rank = mix64(mix64(generator.current_seed()) + rank);
    generator.set_current_seed(mix64(of_rank + static_cast<std::uint64_t>(device.index() + 1)));
}

COVEY_INLINE void separate_seed(c10::Device device, std::size_t rank) {
    if (rank == 0) return;
    with_generator(device, [&](at::Generator& generator, std::optional<std::uint64_t>& own_seed) {
        if (own_seed != generator.current_seed()) mix_seed(generator, device, rank);
        own_seed = generator.current_seed();
    });
}

/// A generator, and the name of its state in a checkpoint without the rank.
struct stored_generator {
    c10::Device device;
    std::string prefix;

    std::string name(std::size_t rank) const { return prefix + std::to_string(rank); }
};

/// The GPU that goes with the CPU has a name of its own, because a program may also save it explicitly.
inline std::vector<stored_generator> generators_for(const train::session& run, c10::Device device) {
    const c10::Device gpu = presumed_device(run);
    if (device.is_cuda() && !device.has_index() && gpu.is_cuda()) device = gpu;
    std::vector<stored_generator> all{{device, "random/" + c10::DeviceTypeName(device.type(), true) + "/"}};
    if (device.is_cpu() && gpu.is_cuda()) all.push_back({gpu, "random/cpu+cuda/"});
    return all;
}

inline task<void> load_generator(train::saved_checkpoint from, std::size_t rank, stored_generator which) {
    const bool existed = from.contains(which.name(rank));
    const std::string name = which.name(existed ? rank : 0), first_name = which.name(0);
    const auto state = co_await from.get<at::Tensor>(name);
    bool is_shared = false;  // with rank 0; `data_parallel` then separates it, as after a common seed
    if (existed && rank != 0 && from.contains(first_name)) {
        const auto first = co_await from.get<at::Tensor>(first_name);
        is_shared = state.equal(first);
    }
    with_generator(which.device, [&](at::Generator& generator, std::optional<std::uint64_t>& own_seed) {
        const std::string_view bytes(static_cast<const char*>(state.const_data_ptr()), state.nbytes());
        if (existed) generator.set_state(state);
        if (!existed) generator.set_current_seed(hash_combine(hash_combine(fnv1a(bytes), from.step()), rank));
        own_seed = is_shared ? std::nullopt : std::optional(generator.current_seed());
    });
}

inline task<void> load_generators(train::saved_checkpoint from, std::size_t rank, std::vector<stored_generator> all) {
    co_await load_generator(from, rank, all.front());
    if (all.size() == 1) co_return;
    if (from.contains(all.back().name(rank)) || from.contains(all.back().name(0))) {
        co_await load_generator(from, rank, all.back());
    } else if (rank == 0 && !from.contains("random/cuda/0")) {
        warn("load_random: the checkpoint has no random state of a GPU; the program's is used");
    }
}

}  // namespace detail

COVEY_INLINE void separate_random(const train::session& run) {
    std::vector<c10::Device> devices{c10::kCPU};
    const std::uint64_t held = run.team().call().gpus();
    for (int i = 0; i < std::min(detail::usable_gpus(), 64); ++i) {
        if (held == 0 || (held >> i & 1) != 0) devices.emplace_back(c10::kCUDA, static_cast<c10::DeviceIndex>(i));
    }
    for (const c10::Device each : devices) {
        detail::with_generator(each, [&](at::Generator& generator, std::optional<std::uint64_t>& own_seed) {
            detail::mix_seed(generator, each, run.rank());
            own_seed = generator.current_seed();
        });
    }
}

COVEY_INLINE void save_random(train::checkpoint& to, const train::session& run, c10::Device device) {
    for (const detail::stored_generator& each : detail::generators_for(run, device)) {
        at::Generator generator = at::globalContext().defaultGenerator(each.device);
        const std::lock_guard lock(generator.mutex());
        to.put_shard(each.name(run.rank()), generator.get_state());
    }
}

COVEY_INLINE task<void> load_random(const train::saved_checkpoint& from, const train::session& run, c10::Device device) {
    return detail::load_generators(from, run.rank(), detail::generators_for(run, device));
}

}  // namespace covey::libtorch
