// Publishes versions of a model's weights to workers that keep serving. Each worker loads its slice of every tensor, over RDMA where there is a card.
#include <covey/covey.hpp>
#include <covey/object/range.hpp>

#include <algorithm>
#include <atomic>
#include <cstddef>
#include <cstdio>
#include <memory>
#include <mutex>
#include <span>
#include <utility>
#include <vector>

namespace weights {

constexpr std::size_t tensors = 16, tensor_size = std::size_t{1} << 17, shards = 4, slice_size = tensor_size / shards;
constexpr int versions = 5;
using checkpoint = covey::object<std::vector<float>>;

/// Stands in for training. No two versions or slices are alike.
float weight(int version, std::size_t tensor, std::size_t shard) {
    return static_cast<float>((static_cast<std::size_t>(version) * tensors + tensor) * shards + shard);
}

covey::task<checkpoint> train(int version) {
    std::vector<float> all;
    for (std::size_t slice = 0; slice < tensors * shards; ++slice)
        all.insert(all.end(), slice_size, weight(version, slice / shards, slice % shards));
    co_return co_await covey::put(std::move(all));
}

/// One worker's slices of one version. They never change once requests can see them.
struct model {
    int version = 0;
    std::vector<std::vector<float>> slices{tensors, std::vector<float>(slice_size)};
};

struct reply {
    int version = 0;
    bool is_consistent = true;
};

class worker {
public:
    /// Loads into new memory, and switches only when all of it has arrived. If that fails, the worker keeps its version.
    covey::task<void> load(checkpoint from, int version, std::size_t shard) {
        const auto next = std::make_shared<model>();
        next->version = version;
        std::vector<covey::object_range> ranges;
        ranges.reserve(tensors);
        for (std::size_t i = 0; i < tensors; ++i)
            ranges.push_back({(i * tensor_size + shard * slice_size) * sizeof(float), std::as_writable_bytes(std::span(next->slices[i]))});
        co_await covey::read_ranges(from, std::move(ranges));
        const std::lock_guard lock(m_mutex);
        m_current = next;
    }

    /// Stands in for a forward pass. It takes the model once, so it finishes on the version that it began with.
    covey::task<reply> infer(std::size_t shard) const {
        const std::shared_ptr<const model> used = current();
        reply result{.version = used->version};
        for (std::size_t i = 0; i < tensors; ++i) {
            result.is_consistent &= std::cmp_equal(std::ranges::count(used->slices[i], weight(used->version, i, shard)), slice_size);
            co_await covey::schedule();
        }
        co_return result;
    }
    using runs_beside = covey::methods<&worker::infer>;

private:
    std::shared_ptr<const model> current() const {
        const std::lock_guard lock(m_mutex);
        return m_current;
    }

    mutable std::mutex m_mutex;  // guards m_current
    std::shared_ptr<const model> m_current;
};
using worker_mesh = covey::actor_mesh<worker>;

covey::task<void> publish(worker_mesh workers, int first, int last) {
    for (int version = first; version <= last; ++version) {
        const checkpoint made = co_await train(version);
        std::vector<covey::task<void>> loads;
        loads.reserve(workers.size());
        for (std::size_t i = 0; i < workers.size(); ++i) loads.push_back(workers[i].call<&worker::load>(made, version, i % shards));
        co_await covey::when_all(std::move(loads));
        std::printf("version %d is on %zu workers\n", version, workers.size());
    }
}

struct tally {
    std::atomic<int> requests{0}, mixed{0};
};

/// Sends requests until the worker answers with the last version.
covey::task<void> send_requests(covey::actor<worker> to, std::size_t shard, tally* counts) {
    for (reply last; last.version != versions; ++counts->requests) {
        last = co_await to.call<&worker::infer>(shard);
        if (!last.is_consistent) ++counts->mixed;
    }
}

covey::task<int> run(covey::peer& self) {
    const worker_mesh workers = co_await covey::spawn_mesh<worker>(std::max(shards, self.members().size()));
    co_await publish(workers, 1, 1);
    tally counts;
    std::vector<covey::task<void>> work;
    work.reserve(workers.size() + 1);
    for (std::size_t i = 0; i < workers.size(); ++i) work.push_back(send_requests(workers[i], i % shards, &counts));
    work.push_back(publish(workers, 2, versions));
    co_await covey::when_all(std::move(work));
    std::printf("%d requests meanwhile, %d with mixed weights\n", counts.requests.load(), counts.mixed.load());
    co_return counts.mixed == 0 ? 0 : 1;
}

}  // namespace weights

int main(int argc, char** argv) { return covey::run(argc, argv, weights::run); }
