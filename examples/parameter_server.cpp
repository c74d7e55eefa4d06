// Learns on all peers at the same time, each at its own pace: the model lies in a few actors, which workers everywhere read and change.
#include <covey/covey.hpp>

#include <cmath>
#include <cstddef>
#include <cstdint>
#include <cstdio>
#include <numeric>
#include <random>
#include <utility>
#include <vector>

namespace learning {

constexpr std::size_t features = 64, shards = 4, samples_each = 4000, batch = 50;
constexpr float rate = 0.2F;

struct sample {
    std::vector<float> x;
    float is_above = 0;  // 1 or 0: on which side of a hidden plane it is, which is to be learned
};

/// The same for the same seed, on every peer.
std::vector<sample> draw(std::uint32_t seed, std::size_t n) {
    std::mt19937 random(seed);
    std::normal_distribution<float> normal;
    std::vector<sample> all(n);
    for (sample& s : all) {
        float side = 0;
        for (std::size_t i = 0; i < features; ++i) side += s.x.emplace_back(normal(random)) * (i % 3 == 0 ? 1.0F : -0.5F);
        s.is_above = side > 0 ? 1 : 0;
    }
    return all;
}

float guess(const std::vector<float>& weights, const sample& s) {
    return 1 / (1 + std::exp(-std::inner_product(weights.begin(), weights.end(), s.x.begin(), 0.0F)));
}

double loss(const std::vector<float>& weights, const std::vector<sample>& all) {
    double sum = 0;
    for (const sample& s : all) sum -= std::log(1e-7 + (s.is_above != 0 ? guess(weights, s) : 1 - guess(weights, s)));
    return sum / static_cast<double>(all.size());
}

/// A part of the model. Its methods run one at a time, so it needs no lock.
class shard {
public:
    std::vector<float> pull() const { return m_weights; }
    void push(const std::vector<float>& gradient) {
        for (std::size_t i = 0; i < m_weights.size(); ++i) m_weights[i] -= rate * gradient[i];
    }

private:
    std::vector<float> m_weights = std::vector<float>(features / shards);
};
using model = covey::actor_mesh<shard>;

/// All weights, as they are at the moment.
covey::task<std::vector<float>> pull(model from) {
    std::vector<float> weights;
    const auto shard_weights = co_await from.call_all<&shard::pull>();
    for (const auto& part : shard_weights) weights.insert(weights.end(), part.value().begin(), part.value().end());
    co_return weights;
}

class worker {
public:
    explicit worker(model m) : m_model(std::move(m)) {}

    void take_samples(std::uint32_t seed) { m_samples = draw(seed, samples_each); }

    covey::task<void> train(int steps) {
        for (; steps > 0; --steps) {
            const std::vector<float> weights = co_await pull(m_model);
            std::vector<float> gradient(features);
            for (std::size_t k = 0; k < batch; ++k) {
                const sample& s = m_samples[m_next++ % m_samples.size()];
                const float off = (guess(weights, s) - s.is_above) / batch;
                for (std::size_t i = 0; i < features; ++i) gradient[i] += off * s.x[i];
            }
            // Others have changed the weights meanwhile; that does little harm, and waiting for each other would take longer.
            auto part = gradient.begin();
            for (const covey::actor<shard>& each : m_model) {
                const std::vector<float> its_part(part, part + features / shards);
                co_await each.tell<&shard::push>(its_part);
                part += features / shards;
            }
        }
    }

private:
    model m_model;
    std::vector<sample> m_samples;
    std::size_t m_next = 0;
};

covey::task<int> run(covey::peer& self) {
    const model m = co_await covey::spawn_mesh<shard>(shards);
    const covey::actor_mesh<worker> workers = co_await covey::spawn_mesh<worker>(2 * self.members().size(), m);
    for (std::size_t i = 0; i < workers.size(); ++i) co_await workers[i].call<&worker::take_samples>(static_cast<std::uint32_t>(i + 1));

    const std::vector<sample> unseen = draw(0, samples_each);
    double now = loss(co_await pull(m), unseen);
    std::printf("%zu workers; the loss is %.3f\n", workers.size(), now);
    for (int round = 1; round <= 10; ++round) {
        const auto results = co_await workers.call_all<&worker::train>(50);
        for (const auto& each : results) each.value();  // throws what a worker has thrown
        now = loss(co_await pull(m), unseen);
        std::printf("after %3d steps of each: %.3f\n", 50 * round, now);
    }
    co_return now < 0.2 ? 0 : 1;
}

}  // namespace learning

int main(int argc, char** argv) { return covey::run(argc, argv, learning::run); }
