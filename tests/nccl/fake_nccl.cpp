#include "fake_nccl.hpp"

#include <gpu/fake_runtime.hpp>

#include <cuda_bf16.h>
#include <cuda_fp16.h>
#include <nccl.h>

#include <atomic>
#include <cstdint>
#include <cstring>
#include <functional>
#include <memory>
#include <string>
#include <tuple>
#include <type_traits>

using fake_cuda::runtime;

namespace {

using bytes = std::vector<std::byte>;

/// An operation, or a message between two ranks: who has come, and what with.
struct meeting {
    std::map<int, bytes> from;
    std::size_t needed = 0;
};

/// The communicators of one id. Everything here with the runtime's mutex.
struct clique {
    int ranks = 0;
    std::map<int, int> devices;                                                        // by rank
    std::map<std::tuple<int, int, std::uint64_t>, std::shared_ptr<meeting>> meetings;  // two ranks, or -1 for all; how manieth

    std::shared_ptr<meeting> at(int first, int second, std::uint64_t number, std::size_t needed) {
        std::shared_ptr<meeting>& m = meetings[{first, second, number}];
        if (m == nullptr) m = std::make_shared<meeting>(meeting{{}, needed});
        return m;
    }
};

struct settings {
    std::map<std::string, std::weak_ptr<clique>> cliques;  // by id
    std::uint64_t ids = 0;
    std::size_t living = 0;
    bool connects = true;
    bool aborts = true;
    bool launches = true;
    std::size_t accepted = 0, launched = 0;
    std::atomic<std::size_t> all_gathers{0}, reduce_scatters{0};
    int version = 22800;
    int error = ncclSuccess;
};
settings& all() {
    static settings* const s = new settings;
    return *s;
}

}  // namespace

struct ncclComm {
    std::shared_ptr<clique> with;
    int rank = 0;
    std::uint64_t collectives = 0;
    std::map<std::pair<int, int>, std::uint64_t> messages;
    std::shared_ptr<bool> is_aborted = std::make_shared<bool>(false);
    // As in a non-blocking communicator, a group reaches its stream some time after ncclGroupEnd: here at the second poll.
    std::function<void()> pending{};
    bool is_polled = false;

    void launch() {
        if (!pending) return;
        std::exchange(pending, nullptr)();
        ++all().launched;
    }
};

namespace {

/// What one rank does in an operation.
struct part {
    std::shared_ptr<meeting> at;
    int rank = 0;
    const std::byte* in = nullptr;  // where the device sees it
    std::size_t in_bytes = 0;
    std::function<void(const std::map<int, bytes>&)> finish;
};
thread_local int t_depth = 0;
thread_local std::vector<part> t_parts;
thread_local cudaStream_t t_stream = nullptr;
thread_local ncclComm_t t_communicator = nullptr;

/// Everybody's elements are there first; then the results are written, for they may lie in the same place.
void put(std::vector<part> parts, cudaStream_t stream, const std::shared_ptr<bool>& is_aborted) {
    runtime& r = runtime::get();
    const auto work = std::make_shared<std::vector<part>>(std::move(parts));
    r.put(stream, {.run = [work] {
              const std::lock_guard inner(runtime::get().mutex);
              for (const part& p : *work) p.at->from[p.rank] = bytes(p.in, p.in + p.in_bytes);
          }});
    r.put(stream, {.run =
                       [work, is_aborted] {
                           const std::lock_guard inner(runtime::get().mutex);
                           if (*is_aborted) return;
                           for (const part& p : *work) {
                               if (p.finish) p.finish(p.at->from);
                           }
                       },
                   .is_ready =
                       [work, is_aborted] {
                           return *is_aborted ||
                                  std::all_of(work->begin(), work->end(), [](const part& p) { return p.at->from.size() == p.at->needed; });
                       }});
}

ncclResult_t end_group() {
    if (t_parts.empty()) return ncclSuccess;
    const std::lock_guard lock(runtime::get().mutex);
    t_communicator->pending = [parts = std::exchange(t_parts, {}), stream = t_stream, is_aborted = t_communicator->is_aborted] {
        put(parts, stream, is_aborted);
    };
    t_communicator->is_polled = false;
    ++all().accepted;
    return ncclInProgress;
}

std::size_t size_of(ncclDataType_t type) {
    switch (type) {
        case ncclInt8:
        case ncclUint8: return 1;
        case ncclFloat16:
        case ncclBfloat16: return 2;
        case ncclFloat64:
        case ncclInt64:
        case ncclUint64: return 8;
        default: return 4;
    }
}

/// Integers that are too large wrap around, as on a device.
template <class T>
T combine_two(T a, T b, ncclRedOp_t op) {
    if (op == ncclMin) return std::min(a, b);
    if (op == ncclMax) return std::max(a, b);
    if constexpr (std::is_integral_v<T>) {
        const auto x = static_cast<std::uint64_t>(a), y = static_cast<std::uint64_t>(b);
        return static_cast<T>(op == ncclSum ? x + y : x * y);
    } else {
        return op == ncclSum ? a + b : a * b;
    }
}

template <class T, class Wide = T>
void combine_as(std::byte* into, const bytes& from, std::size_t offset, std::size_t count, ncclRedOp_t op) {
    for (std::size_t i = 0; i < count; ++i) {
        T a{}, b{};
        std::memcpy(static_cast<void*>(&a), into + i * sizeof(T), sizeof(T));
        std::memcpy(static_cast<void*>(&b), from.data() + offset + i * sizeof(T), sizeof(T));
        a = static_cast<T>(combine_two(static_cast<Wide>(a), static_cast<Wide>(b), op));
        std::memcpy(into + i * sizeof(T), &a, sizeof(T));
    }
}

/// Elements from `first` on, of all ranks, in their order.
void combine(std::byte* to, const std::map<int, bytes>& from, std::size_t first, std::size_t count, ncclDataType_t type, ncclRedOp_t op) {
    const std::size_t offset = first * size_of(type);
    bytes sum(count * size_of(type));
    for (auto rank = from.begin(); rank != from.end(); ++rank) {
        if (rank == from.begin()) {
            std::memcpy(sum.data(), rank->second.data() + offset, sum.size());
        } else if (type == ncclFloat32) {
            combine_as<float>(sum.data(), rank->second, offset, count, op);
        } else if (type == ncclFloat64) {
            combine_as<double>(sum.data(), rank->second, offset, count, op);
        } else if (type == ncclFloat16) {
            combine_as<__half, float>(sum.data(), rank->second, offset, count, op);
        } else if (type == ncclBfloat16) {
            combine_as<__nv_bfloat16, float>(sum.data(), rank->second, offset, count, op);
        } else if (type == ncclInt32) {
            combine_as<int>(sum.data(), rank->second, offset, count, op);
        } else {
            std::fprintf(stderr, "fake_nccl: elements of this type are not reduced\n");
            std::abort();
        }
    }
    std::memcpy(to, sum.data(), sum.size());
}

std::byte* there(const void* address) { return runtime::get().memory.translate(address); }

ncclResult_t add(ncclComm_t c, cudaStream_t stream, int first, int second, const void* in, std::size_t in_bytes,
                 std::function<void(const std::map<int, bytes>&)> finish) {
    const bool is_collective = first < 0;
    part p;
    {
        const std::lock_guard lock(runtime::get().mutex);
        if (c->pending) return ncclInvalidArgument;
        const std::uint64_t number = is_collective ? c->collectives++ : c->messages[{first, second}]++;
        p = {c->with->at(first, second, number, is_collective ? static_cast<std::size_t>(c->with->ranks) : 2), c->rank,
             in != nullptr ? there(in) : nullptr, in_bytes, std::move(finish)};
    }
    t_parts.push_back(std::move(p));
    t_stream = stream;
    t_communicator = c;
    return t_depth == 0 ? end_group() : ncclSuccess;
}

}  // namespace

namespace fake_nccl {

std::size_t living() {
    const std::lock_guard lock(runtime::get().mutex);
    return all().living;
}
void set_connects(bool it_does) {
    const std::lock_guard lock(runtime::get().mutex);
    all().connects = it_does;
}
void set_aborts(bool it_does) {
    const std::lock_guard lock(runtime::get().mutex);
    all().aborts = it_does;
    runtime::get().news.notify_all();
}
void set_launches(bool it_does) {
    const std::lock_guard lock(runtime::get().mutex);
    all().launches = it_does;
    runtime::get().news.notify_all();
}
std::size_t accepted() {
    const std::lock_guard lock(runtime::get().mutex);
    return all().accepted;
}
std::size_t launched() {
    const std::lock_guard lock(runtime::get().mutex);
    return all().launched;
}
std::size_t all_gathers() { return all().all_gathers; }
std::size_t reduce_scatters() { return all().reduce_scatters; }
void set_version(int code) {
    const std::lock_guard lock(runtime::get().mutex);
    all().version = code;
}
void set_error(int result) {
    const std::lock_guard lock(runtime::get().mutex);
    all().error = result;
}

}  // namespace fake_nccl

extern "C" {

const char* ncclGetErrorString(ncclResult_t) { return "what went wrong"; }
const char* ncclGetLastError(ncclComm_t) { return "the last error"; }

ncclResult_t ncclGetVersion(int* code) {
    const std::lock_guard lock(runtime::get().mutex);
    *code = all().version;
    return ncclSuccess;
}
ncclResult_t ncclGetUniqueId(ncclUniqueId* id) {
    const std::lock_guard lock(runtime::get().mutex);
    std::memset(id, 0, sizeof *id);
    std::snprintf(id->internal, sizeof id->internal, "%llu", static_cast<unsigned long long>(++all().ids));
    return ncclSuccess;
}
ncclResult_t ncclCommInitRankConfig(ncclComm_t* made, int ranks, ncclUniqueId id, int rank, ncclConfig_t* config) {
    if (config->blocking != 0) return ncclInvalidArgument;
    const std::lock_guard lock(runtime::get().mutex);
    std::weak_ptr<clique>& known = all().cliques[id.internal];
    std::shared_ptr<clique> with = known.lock();
    if (with == nullptr) known = with = std::make_shared<clique>();
    with->ranks = ranks;
    with->devices[rank] = fake_cuda::t_device;
    *made = new ncclComm{.with = with, .rank = rank, .collectives = 0, .messages = {}};
    ++all().living;
    return ncclInProgress;
}
ncclResult_t ncclCommGetAsyncError(ncclComm_t c, ncclResult_t* now) {
    const std::lock_guard lock(runtime::get().mutex);
    std::set<int> devices;
    for (const auto& [rank, device] : c->with->devices) devices.insert(device);
    *now = static_cast<ncclResult_t>(all().error);
    if (*now != ncclSuccess) return ncclSuccess;
    if (std::exchange(c->is_polled, true) && all().launches) c->launch();
    if (devices.size() != c->with->devices.size()) {
        *now = ncclInvalidUsage;
    } else if (c->pending || !all().connects || c->with->devices.size() != static_cast<std::size_t>(c->with->ranks)) {
        *now = ncclInProgress;
    }
    return ncclSuccess;
}
ncclResult_t ncclCommFinalize(ncclComm_t) { return ncclSuccess; }
ncclResult_t ncclCommDestroy(ncclComm_t c) {
    const std::lock_guard lock(runtime::get().mutex);
    --all().living;
    delete c;
    return ncclSuccess;
}
ncclResult_t ncclCommAbort(ncclComm_t c) {
    std::unique_lock lock(runtime::get().mutex);
    runtime::get().news.wait(lock, [c] { return all().aborts && (all().launches || !c->pending); });
    c->launch();  // the real one joins the launching thread
    *c->is_aborted = true;
    --all().living;
    delete c;
    runtime::get().news.notify_all();
    return ncclSuccess;
}

ncclResult_t ncclGroupStart() {
    ++t_depth;
    return ncclSuccess;
}
ncclResult_t ncclGroupEnd() { return --t_depth == 0 ? end_group() : ncclSuccess; }

ncclResult_t ncclAllReduce(const void* from, void* to, size_t count, ncclDataType_t type, ncclRedOp_t op, ncclComm_t c, cudaStream_t s) {
    return add(c, s, -1, -1, from, count * size_of(type), [=](const auto& all_in) { combine(there(to), all_in, 0, count, type, op); });
}
ncclResult_t ncclReduce(const void* from, void* to, size_t count, ncclDataType_t type, ncclRedOp_t op, int root, ncclComm_t c,
                        cudaStream_t s) {
    return add(c, s, -1, -1, from, count * size_of(type), [=, rank = c->rank](const auto& all_in) {
        if (rank == root) combine(there(to), all_in, 0, count, type, op);
    });
}
ncclResult_t ncclReduceScatter(const void* from, void* to, size_t each, ncclDataType_t type, ncclRedOp_t op, ncclComm_t c, cudaStream_t s) {
    ++all().reduce_scatters;
    const std::size_t ranks = static_cast<std::size_t>(c->with->ranks), rank = static_cast<std::size_t>(c->rank);
    return add(c, s, -1, -1, from, ranks * each * size_of(type),
               [=](const auto& all_in) { combine(there(to), all_in, rank * each, each, type, op); });
}
ncclResult_t ncclBroadcast(const void* from, void* to, size_t count, ncclDataType_t type, int root, ncclComm_t c, cudaStream_t s) {
    return add(c, s, -1, -1, from, count * size_of(type),
               [=](const auto& all_in) { std::memcpy(there(to), all_in.at(root).data(), count * size_of(type)); });
}
ncclResult_t ncclAllGather(const void* from, void* to, size_t each, ncclDataType_t type, ncclComm_t c, cudaStream_t s) {
    ++all().all_gathers;
    return add(c, s, -1, -1, from, each * size_of(type), [=](const auto& all_in) {
        std::byte* at = there(to);
        for (const auto& [rank, b] : all_in) at = std::copy(b.begin(), b.end(), at);
    });
}
ncclResult_t ncclSend(const void* from, size_t count, ncclDataType_t type, int peer, ncclComm_t c, cudaStream_t s) {
    return add(c, s, c->rank, peer, from, count * size_of(type), nullptr);
}
ncclResult_t ncclRecv(void* to, size_t count, ncclDataType_t type, int peer, ncclComm_t c, cudaStream_t s) {
    return add(c, s, peer, c->rank, nullptr, 0, [=](const auto& all_in) {
        std::memcpy(there(to), all_in.at(peer).data(), std::min(count * size_of(type), all_in.at(peer).size()));
    });
}

}  // extern "C"
