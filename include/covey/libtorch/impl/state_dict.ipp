#pragma once

#include <covey/core/config.hpp>
#include <covey/core/error.hpp>
#include <covey/libtorch/detail/footprint.hpp>
#include <covey/libtorch/detail/parallel_strategy.hpp>
#include <covey/libtorch/detail/sharded_tensor.hpp>
#include <covey/libtorch/safetensors.hpp>

#include <torch/csrc/jit/serialization/import.h>
#include <torch/nn/module.h>

#include <unordered_map>

namespace covey::libtorch {

namespace detail {

COVEY_INLINE tensor_map tensors_of(const torch::nn::Module& model) {
    tensor_map all;
    for (const auto& group : {model.named_parameters(), model.named_buffers()}) {
        for (const auto& each : group) {
            if (each.value().defined()) all.emplace(each.key(), each.value());
        }
    }
    return all;
}

inline void require_none(const std::vector<std::string>& names, const char* what, const char* remedy) {
    if (names.empty()) return;
    constexpr std::size_t shown_max = 5;
    std::string list;
    for (std::size_t i = 0; i < std::min(names.size(), shown_max); ++i) list.append(i == 0 ? "\"" : ", \"").append(names[i]).append("\"");
    if (names.size() > shown_max) list += " and " + std::to_string(names.size() - shown_max) + " more";
    throw error(errc::bad_argument, c10::str("load_state_dict: ", what, " ", list, "; ", remedy));
}

inline void check_fits(const std::string& name, const at::Tensor& given, const at::Tensor& target) {
    const at::IntArrayRef shape = target.sizes();
    if (!given.defined() || given.sizes() != shape) {
        throw error(errc::bad_argument,
                    c10::str("load_state_dict: \"", name, "\" has shape ", given.defined() ? c10::str(given.sizes()) : "none", ", but ",
                             shape, " in the model; to replace a layer, erase it and set allow_missing"));
    }
    // Integers in place of weights are quantized, and mean nothing without their scales.
    if (given.is_floating_point() != target.is_floating_point() || given.is_complex() != target.is_complex()) {
        throw error(errc::bad_argument, c10::str("load_state_dict: \"", name, "\" has the type ", given.scalar_type(), ", but ",
                                                 target.scalar_type(), " in the model; convert it first"));
    }
}

[[noreturn]] inline void throw_tied(const std::string& one, const std::string& other) {
    throw error(errc::bad_argument,
                "load_state_dict: \"" + one + "\" and \"" + other + "\" differ, but are tied in the model; erase one of them");
}

/// Copies nothing if tensors that share memory would get different values.
inline void assign_all(const std::vector<assignment>& all) {
    std::vector<at::Tensor> targets;
    targets.reserve(all.size());
    for (const assignment& each : all) targets.push_back(each.target);
    std::vector<bool> is_tied = are_tied(targets);
    std::vector<assignment> tied;
    for (std::size_t i = 0; i < all.size(); ++i) {
        is_tied[i] = is_tied[i] && piece_of(targets[i]) == nullptr;
        if (is_tied[i]) tied.push_back(all[i]);
    }
    if (const auto names = assign_tied(tied)) throw_tied(names->first, names->second);
    for (std::size_t i = 0; i < all.size(); ++i) {
        if (!is_tied[i]) all[i].target.copy_(all[i].values);
    }
}

}  // namespace detail

COVEY_INLINE tensor_map read_torchscript(const std::string& path) {
    tensor_map all;
    try {
        const torch::jit::Module module = torch::jit::load(path, at::kCPU);
        for (const auto& each : module.named_parameters()) all.emplace(each.name, each.value.detach());
        for (const auto& each : module.named_buffers()) all.emplace(each.name, each.value.detach());
    } catch (const c10::Error& cause) {
        throw error(errc::bad_message, "cannot read " + path + " as a file from torch.jit.save: " + cause.what_without_backtrace());
    }
    if (all.empty()) throw error(errc::bad_message, path + " has no parameters or buffers; save the model without freezing it");
    return all;
}

COVEY_INLINE tensor_map state_dict(const torch::nn::Module& model) {
    tensor_map all = detail::tensors_of(model);
    for (auto& each : all) {
        if (detail::piece_of(each.second) != nullptr)
            throw error(errc::bad_argument,
                        "state_dict: \"" + each.first + "\" is sharded; await data_parallel::state_dict() on all ranks");
        each.second = each.second.detach();
    }
    return all;
}

COVEY_INLINE void load_state_dict(torch::nn::Module& model, const tensor_map& from, load_options options) {
    const tensor_map targets = detail::tensors_of(model);
    std::unordered_map<const void*, const tensor_map::value_type*> sources;  // by target, which may have several names
    std::vector<std::string> unused, missing;
    for (const auto& each : from) {
        const auto target = targets.find(each.first);
        if (target == targets.end()) {
            unused.push_back(each.first);
            continue;
        }
        detail::check_fits(each.first, each.second, target->second);
        const auto* const first = sources.emplace(target->second.unsafeGetTensorImpl(), &each).first->second;
        if (first != &each && !first->second.equal(each.second.to(first->second.options()))) detail::throw_tied(first->first, each.first);
    }
    for (const auto& each : targets) {
        // Older models lack this counter, and PyTorch accepts them.
        if (!sources.contains(each.second.unsafeGetTensorImpl()) && !each.first.ends_with("num_batches_tracked"))
            missing.push_back(each.first);
    }
    if (!options.allow_missing) detail::require_none(missing, "there is no tensor for", "rename the tensors, or set allow_missing");
    if (!options.allow_unused) detail::require_none(unused, "the model does not have", "rename the tensors, or set allow_unused");
    if (sources.empty() && !targets.empty()) throw error(errc::bad_argument, "load_state_dict: no name matches; rename the tensors");
    std::vector<detail::assignment> all;
    for (const auto& each : from) {
        const auto target = targets.find(each.first);
        if (target != targets.end() && sources.at(target->second.unsafeGetTensorImpl()) == &each)
            all.push_back({each.first, target->second.detach(), each.second.detach()});
    }
    detail::assign_all(all);
}

}  // namespace covey::libtorch
