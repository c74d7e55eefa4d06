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
#include <random>
#include <unordered_map>
#include <vector>

namespace covey::libtorch {

namespace detail {

COVEY_INLINE std::uint64_t seed_of(c10::Device device) {
    at::Generator generator = at::globalContext().defaultGenerator(device);
    const std::lock_guard lock(generator.mutex());
    return generator.current_seed();
}

COVEY_INLINE task<bool> warn_of_equal_seeds(train::session* run, c10::Device device) {
    // Ranks that share a process and a device also share the generator, and so draw different numbers from it.
    static const std::uint64_t process = hash_combine(std::random_device()(), std::random_device()());
    std::vector<std::uint64_t> all(2 * run->size());
    all[2 * run->rank()] = seed_of(device);
    all[2 * run->rank() + 1] = hash_combine(process, std::hash<c10::Device>()(device));
    co_await run->all_reduce(all, maximum);
    std::unordered_map<std::uint64_t, std::size_t> first_with_seed;
    for (std::size_t rank = 0; rank < run->size(); ++rank) {
        const std::size_t first = first_with_seed.emplace(all[2 * rank], rank).first->second;
        if (all[2 * first + 1] == all[2 * rank + 1]) continue;
        if (run->rank() == 0) {
            warn(c10::str("data_parallel: ranks ", first, " and ", rank,
                          " have the same random seed, so dropout would draw the same masks for different samples; "
                          "call libtorch::separate_random(run) after seeding, or after load_random if the checkpoint has equal seeds"));
        }
        co_return true;
    }
    co_return false;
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
    const std::string name = which.name(existed ? rank : 0);
    const auto state = co_await from.get<at::Tensor>(name);
    at::Generator generator = at::globalContext().defaultGenerator(which.device);
    const std::lock_guard lock(generator.mutex());
    if (existed) co_return generator.set_state(state);
    const std::string_view bytes(static_cast<const char*>(state.const_data_ptr()), state.nbytes());
    generator.set_current_seed(hash_combine(hash_combine(fnv1a(bytes), from.step()), rank));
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
        at::Generator generator = at::globalContext().defaultGenerator(each);
        const std::lock_guard lock(generator.mutex());
        const std::uint64_t of_rank = mix64(mix64(generator.current_seed()) + run.rank());
        generator.set_current_seed(mix64(of_rank + static_cast<std::uint64_t>(each.index() + 1)));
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
