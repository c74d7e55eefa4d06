// Finds what a backward pass would reach, without running it.
#pragma once

#include <torch/csrc/autograd/function.h>
#include <torch/csrc/autograd/variable.h>

#include <unordered_set>
#include <vector>

namespace covey::libtorch::detail {

/// The nodes of autograd's graph that a backward pass from some tensors would reach.
class reached_nodes {
public:
    void add(const at::Tensor& root) {
        std::vector<const torch::autograd::Node*> open;
        const auto reach = [&](const torch::autograd::Node* node) {
            if (node != nullptr && m_seen.insert(node).second) open.push_back(node);
        };
        reach(root.grad_fn().get());
        while (!open.empty()) {
            const torch::autograd::Node* const node = open.back();
            open.pop_back();
            for (const torch::autograd::Edge& edge : node->next_edges()) reach(edge.function.get());
        }
    }

    bool contains(const at::Tensor& leaf) const { return m_seen.contains(torch::autograd::impl::try_get_grad_accumulator(leaf).get()); }

private:
    std::unordered_set<const torch::autograd::Node*> m_seen;
};

}  // namespace covey::libtorch::detail
