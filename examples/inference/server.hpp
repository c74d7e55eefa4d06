// The deployed class: it holds the model and answers a batch of questions.
#pragma once

#include "model.hpp"

#include <covey/covey.hpp>

#include <chrono>
#include <cstdint>
#include <optional>
#include <span>
#include <utility>
#include <vector>

namespace inference {

struct answer {
    std::uint32_t which = 0;  ///< of the known pictures
    std::uint32_t batch = 0;  ///< so many questions were answered together
    covey::peer_id by;
};

class server {
public:
    server(covey::object<std::vector<float>> weights, std::chrono::milliseconds launch) : m_weights(std::move(weights)), m_launch(launch) {}

    /// Reads the weights, without a copy on the machine that stores them.
    covey::task<void> on_start();

    /// Callers pass one picture and get one answer.
    covey::task<std::vector<answer>> ask(covey::context& ctx, std::span<const picture> questions) const;
    using batched = covey::methods<&server::ask>;

private:
    covey::object<std::vector<float>> m_weights;
    std::chrono::milliseconds m_launch;
    std::optional<model> m_model;
};

}  // namespace inference
