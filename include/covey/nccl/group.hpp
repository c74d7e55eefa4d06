// gpu::group: GPUs of several peers that compute together, by NCCL; and go on when one of the peers dies.
#pragma once

#include <covey/gpu/stream.hpp>
#include <covey/group/cpu_group.hpp>
#include <covey/nccl/detail/epoch.hpp>
#include <covey/nccl/detail/types.hpp>

#include <concepts>
#include <cstddef>
#include <memory>
#include <string>
#include <utility>

namespace covey::gpu {

/// See covey::sum_t. @{
using covey::maximum;
using covey::minimum;
using covey::product;
using covey::sum;
/// @}

/// Operations of a group that run side by side and end together; see `group::batch`.
class batch {
public:
    /// Every rank has, in each place, the sum (or what `how` makes) of what all had there.
    template <class R, class Reduction>
    void all_reduce(const R& all, [[maybe_unused]] Reduction how) {
        const auto m = take<R, Reduction>(covey::detail::collective::all_reduce, all, 0);
        put([m, op = detail::operator_of<Reduction>()](ncclComm_t c, cudaStream_t in) {
            return ncclAllReduce(m.data, m.data, m.count, m.type, op, c, in);
        });
    }
    /// As all_reduce, but only this rank's part has the result; the other elements are undefined then.
    template <class R, class Reduction>
    void reduce_scatter(const R& all, [[maybe_unused]] Reduction how) {
        const auto m = take<R, Reduction>(covey::detail::collective::reduce_scatter, all, 0);
        if (m.count % m_ranks == 0) {
            return put([m, each = m.count / m_ranks, mine = m.part(m_rank, m_ranks).data, op = detail::operator_of<Reduction>()](
                           ncclComm_t c, cudaStream_t in) { return ncclReduceScatter(m.data, mine, each, m.type, op, c, in); });
        }
        for (std::size_t i = 0; i < m_ranks; ++i) {
            const detail::piece part = m.part(i, m_ranks);
            put([part, i, op = detail::operator_of<Reduction>()](ncclComm_t c, cudaStream_t in) {
                return ncclReduce(part.data, part.data, part.count, part.type, op, static_cast<int>(i), c, in);
            });
        }
    }
    /// Each rank gives its part, and has all parts.
    template <class R>
    void all_gather(const R& all) {
        const auto m = take<R>(covey::detail::collective::all_gather, all, 0);
        if (m.count % (m.grain * m_ranks) == 0) {
            return put([m, each = m.count / m_ranks, mine = m.part(m_rank, m_ranks).data](ncclComm_t c, cudaStream_t in) {
                return ncclAllGather(mine, m.data, each, m.type, c, in);
            });
        }
        for (std::size_t i = 0; i < m_ranks; ++i) put_broadcast(m.part(i, m_ranks), i);
    }
    /// All ranks have what `root` had.
    template <class R>
    void broadcast(const R& all, std::size_t root = 0) {
        put_broadcast(take<R>(covey::detail::collective::broadcast, all, check_rank(root)), root);
    }
    /// To that rank, which receives as many elements.
    template <class R>
    void send(const R& all, std::size_t to) {
        const auto m = take<R>(covey::detail::collective::message, all, 0);
        put([m, there = static_cast<int>(check_rank(to))](ncclComm_t c, cudaStream_t in) {
            return ncclSend(m.data, m.count, m.type, there, c, in);
        });
    }
    /// As many elements as `from` sends.
    template <class R>
    void receive(const R& all, std::size_t from) {
        const auto m = take<R>(covey::detail::collective::message, all, 0);
        put([m, there = static_cast<int>(check_rank(from))](ncclComm_t c, cudaStream_t in) {
            return ncclRecv(m.data, m.count, m.type, there, c, in);
        });
    }
    /// Keeps `owner` alive for as long as NCCL may use the memory of these operations, which after a failure can be longer than the await.
    /// It is for views of memory that another library has allocated. It may be destroyed on any thread.
    void keep(std::shared_ptr<const void> owner) { m_bundle.owners.push_back(std::move(owner)); }
    /// Orders these operations after what is in the stream, as for a buffer of that stream. The stream must outlive the await.
    void after(const stream& earlier) { m_bundle.homes.push_back(earlier.state().get()); }

private:
    friend class group;
    batch(std::size_t rank, std::size_t ranks) noexcept : m_rank(rank), m_ranks(ranks) {}

    template <class R, class Reduction = void>
    detail::piece take(covey::detail::collective what, const R& all, std::size_t root) {
        const auto m = detail::memory_of(all);
        static_assert(m.is_device, "covey: a gpu::group is for elements in the memory of devices; cpu_group is for others");
        using element = typename decltype(m)::element;
        static_assert(!std::is_const_v<element>, "covey: these elements are written to, so they must not be const");
        if (m.all.home != nullptr) m_bundle.homes.push_back(m.all.home);
        m_bundle.ranges.emplace_back(static_cast<const std::byte*>(m.all.data), m.all.bytes);
        const std::size_t count = m.all.bytes / sizeof(element);
        if (m_bundle.all.empty()) {
            m_bundle.what = covey::detail::operation_on<element, Reduction>(what, count, static_cast<std::uint32_t>(root));
            m_bundle.is_collective = what != covey::detail::collective::message;
        }
        if constexpr (std::is_void_v<Reduction>) {
            return {m.all.data, m.all.bytes, 1, ncclInt8, sizeof(element)};
        } else {
            return {m.all.data, count, sizeof(element), detail::type_of<element>(), 1};
        }
    }
    void put(detail::bundle::function f) { m_bundle.all.push_back(std::move(f)); }
    void put_broadcast(const detail::piece& m, std::size_t root) {
        put([m, from = static_cast<int>(root)](ncclComm_t c, cudaStream_t in) {
            return ncclBroadcast(m.data, m.data, m.count, m.type, from, c, in);
        });
    }
    std::size_t check_rank(std::size_t rank) const {
        if (rank < m_ranks) return rank;
        throw error(errc::bad_argument, "rank " + std::to_string(rank) + " of a group of " + std::to_string(m_ranks));
    }

    const std::size_t m_rank, m_ranks;
    detail::bundle m_bundle;
};

/// `gpu::group g = co_await gpu::group::join("train", 4);  co_await g.all_reduce(gradient, gpu::sum);`
///
/// As a cpu_group, for buffers and views of a device. All ranks begin the same operations in the same order, one after the other, those of all
/// groups that a device is in as well. An operation comes after what is in the streams of its buffers when it begins, and before what comes into
/// them after it has been awaited. The buffers stay until it has ended; where it failed their elements are undefined.
/// Everything throws errc::group_broken once a rank has died, left, or given up an operation: `again` forms the group anew. `stopped` ends the
/// operation and breaks the group. Thread-safe but for `again`; movable. Its end tells the others that this rank has left.
class group {
public:
    /// Waits until so many peers of this program have joined the group of this name, each once and with a device of its own, and their devices are
    /// connected. Throws errc::timed_out, errc::no_gpu, errc::gpu_failed (what NCCL says), errc::bad_argument.
    static task<group> join(std::string name, std::size_t ranks, group_options options = {}) {
        co_return co_await connected(co_await cpu_group::join(std::move(name), ranks, options.limit), options);
    }
    /// The next epoch: of all ranks that still live and have not left, each of which must await this. `g = co_await g.again();`
    task<group> again() const { co_return co_await connected(co_await host().again(m_epoch->options().limit), m_epoch->options()); }

    /// The number of this peer in the group, from 0 on.
    std::size_t rank() const noexcept { return host().rank(); }
    std::size_t size() const noexcept { return host().size(); }
    /// The device of this rank.
    device on() const noexcept { return m_epoch->options().on; }
    /// The same ranks, for what is in the memory of the host. Also tells the epoch and the members.
    const cpu_group& host() const noexcept { return m_epoch->host(); }

    /// Each a batch of one operation, which see. @{
    template <class R, class Reduction>
    task<void> all_reduce(const R& all, Reduction how) const {
        return batch([&](gpu::batch& b) { b.all_reduce(all, how); });
    }
    template <class R, class Reduction>
    task<void> reduce_scatter(const R& all, Reduction how) const {
        return batch([&](gpu::batch& b) { b.reduce_scatter(all, how); });
    }
    template <class R>
    task<void> all_gather(const R& all) const {
        return batch([&](gpu::batch& b) { b.all_gather(all); });
    }
    template <class R>
    task<void> broadcast(const R& all, std::size_t root = 0) const {
        return batch([&](gpu::batch& b) { b.broadcast(all, root); });
    }
    template <class R>
    task<void> send(const R& all, std::size_t to) const {
        return batch([&](gpu::batch& b) { b.send(all, to); });
    }
    /// @}
    /// As many elements as `from` sends.
    template <class R>
    task<void> receive(const R& all, std::size_t from) const {
        return batch([&](gpu::batch& b) { b.receive(all, from); });
    }
    /// `co_await g.batch([&](gpu::batch& b) { b.send(mine, next); b.receive(theirs, before); });`
    ///
    /// What runs side by side: two ranks that send to each other would wait for ever otherwise. The function is called at once.
    template <std::invocable<gpu::batch&> F>
    task<void> batch(F&& put_operations) const {
        gpu::batch b(rank(), size());
        std::forward<F>(put_operations)(b);
        return m_epoch->run(std::move(b.m_bundle));
    }
    /// The part of a buffer that belongs to this rank: all parts have the same size, or differ by one element.
    template <class T>
    view<T> part(const buffer<T>& all) const noexcept {
        const covey::detail::share mine = covey::detail::share_of(all.size(), rank(), size());
        return all.part(mine.first, mine.count);
    }

private:
    explicit group(std::shared_ptr<detail::epoch> e) noexcept : m_epoch(std::move(e)) {}
    static task<group> connected(cpu_group host, group_options options) {
        auto e = std::make_shared<detail::epoch>(std::move(host), options);
        co_await e->connect();
        co_return group(std::move(e));
    }

    std::shared_ptr<detail::epoch> m_epoch;
};

}  // namespace covey::gpu
