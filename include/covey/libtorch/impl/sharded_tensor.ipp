#pragma once

#include <covey/core/config.hpp>
#include <covey/core/error.hpp>
#include <covey/core/hash.hpp>
#include <covey/libtorch/detail/footprint.hpp>
#include <covey/libtorch/detail/layer_link.hpp>
#include <covey/libtorch/detail/sharded_tensor.hpp>

#include <ATen/ExpandUtils.h>
#include <ATen/core/dispatch/Dispatcher.h>
#include <ATen/core/grad_mode.h>
#include <ATen/ops/from_blob.h>
#include <torch/csrc/autograd/graph_task.h>

#include <algorithm>
#include <array>
#include <bit>
#include <memory>
#include <span>
#include <string_view>

namespace covey::libtorch::detail {

/// libtorch reserves this key for a Python extension, and has no kernels for it. It precedes autograd and composite operations.
constexpr c10::DispatchKey sharded_key = c10::DispatchKey::DeferredInit;

struct key_set_access : c10::TensorImpl {
    static constexpr auto member = &key_set_access::key_set_;
};

inline void delete_piece(void* context) { delete static_cast<piece*>(context); }

inline std::string needs_whole(std::string_view operation) {
    return c10::str("shard_parameters: ", operation,
                    " needs a whole tensor, but outside with_parameters a rank has only a piece of each parameter and gradient; "
                    "use with_parameters, a gradient hook, data_parallel::clip_grad_norm or data_parallel::state_dict()");
}

inline bool is_elementwise(const c10::OperatorHandle& operation) {
    static constexpr auto untagged = std::to_array<std::string_view>(
        {"aten::clone", "aten::contiguous", "aten::copy_", "aten::empty_like", "aten::fill_", "aten::full_like", "aten::isfinite",
         "aten::masked_fill_", "aten::ones_like", "aten::to", "aten::where", "aten::zero_", "aten::zeros_like"});
    const c10::FunctionSchema& schema = operation.schema();
    if (schema.returns().size() != 1 || schema.returns()[0].type()->kind() != c10::TypeKind::TensorType) return false;
    if (operation.hasTag(at::Tag::nondeterministic_seeded)) return false;  // ranks with one seed would draw equal pieces
    return operation.hasTag(at::Tag::pointwise) || std::find(untagged.begin(), untagged.end(), schema.name()) != untagged.end();
}

/// Returns what stands for an argument in an operation on pieces like `layout`, or an undefined tensor if nothing can.
inline at::Tensor operand_for(const at::Tensor& given, const piece& layout, bool is_written) {
    if (const piece* const own = piece_of(given))
        return own->shape == layout.shape && own->rank == layout.rank && own->ranks == layout.ranks ? own->memory : at::Tensor();
    if (is_written || (given.requires_grad() && at::GradMode::is_enabled()) || !at::is_expandable_to(given.sizes(), layout.shape))
        return {};
    return given.dim() == 0 ? given : cut_piece(given.expand(layout.shape), layout);
}

/// Covers the arguments that are single numbers, as floats, because processors may differ in the last digits of a double.
inline std::uint64_t hash_of_call(std::string_view name, std::span<const c10::IValue> arguments) {
    std::uint64_t hash = fnv1a(name);
    for (const c10::IValue& each : arguments) {
        const bool is_single = each.isTensor() && each.toTensor().defined() && each.toTensor().dim() == 0 && each.toTensor().is_cpu();
        if (!is_single && !each.isScalar()) continue;
        const double number = (is_single ? each.toTensor().item() : each.toScalar()).toComplexDouble().real();
        hash = hash_combine(hash, std::bit_cast<std::uint32_t>(static_cast<float>(number)));
    }
    return hash;
}

/// The backward pass of a device runs on a thread of autograd's, which has no link.
inline bool is_in_pass(const at::Tensor& operand) {
    return layer_link::current() != nullptr || (!operand.is_cpu() && torch::autograd::get_current_graph_task_id() != -1);
}

/// The kernel of every operation that has a sharded argument.
inline void run_on_pieces(const c10::OperatorHandle& operation, torch::jit::Stack* stack) {
    const c10::impl::ExcludeDispatchKeyGuard not_again(sharded_key);
    const c10::FunctionSchema& schema = operation.schema();
    const std::string& name = schema.name();
    if (name == "aten::detach" || name == "aten::detach_" || name == "aten::_has_compatible_shallow_copy_type")
        return operation.callBoxed(stack);  // these read no elements

    const std::span<c10::IValue> arguments = std::span(*stack).last(schema.arguments().size());
    const auto is_sharded = [](const c10::IValue& each) { return each.isTensor() && piece_of(each.toTensor()) != nullptr; };
    const auto found = std::find_if(arguments.begin(), arguments.end(), is_sharded);
    if (found == arguments.end() || is_in_pass(found->toTensor()) || !is_elementwise(operation))
        throw error(errc::bad_argument, needs_whole(name));
    const at::Tensor first = found->toTensor();
    const piece& layout = *piece_of(first);

    at::Tensor target;
    for (std::size_t i = 0; i < arguments.size(); ++i) {
        if (!arguments[i].isTensor() || !arguments[i].toTensor().defined()) continue;
        const c10::AliasInfo* const alias = schema.arguments()[i].alias_info();
        const bool is_written = alias != nullptr && alias->isWrite();
        if (is_written) target = arguments[i].toTensor();
        arguments[i] = operand_for(arguments[i].toTensor(), layout, is_written);
        if (!arguments[i].toTensor().defined()) throw error(errc::bad_argument, needs_whole(name));
    }
    if (piece* const changed = piece_of(target)) {
        changed->edits = hash_combine(changed->edits + 1, hash_of_call(name, arguments));
        if (!target.is_inference()) target.unsafeGetTensorImpl()->bump_version();
    }
    operation.callBoxed(stack);
    const at::Tensor result = stack->back().toTensor();
    if (target.defined()) {
        stack->back() = target;
    } else if (result.is_same(layout.memory)) {
        stack->back() = first;
    } else if (result.dim() != 0) {  // `number.to(parameter)` stays whole
        stack->back() = make_sharded(result, layout);
    }
}

COVEY_INLINE at::Tensor make_sharded(const at::Tensor& memory, const piece& like) {
    static const c10::RegistrationHandleRAII registration =
        c10::Dispatcher::singleton().registerFallback(sharded_key, c10::KernelFunction::makeFromBoxedFunction<&run_on_pieces>(), "covey");
    static const std::string unreadable = needs_whole("access to memory");
    const std::vector<std::int64_t> strides(like.shape.size());
    auto kept = std::make_unique<piece>(piece{memory, like.shape, like.rank, like.ranks, 0, like.has_overflowed});
    at::Tensor sharded = at::for_blob(memory.mutable_data_ptr(), like.shape)
                             .strides(strides)
                             .context(kept.release(), &delete_piece)
                             .options(memory.options())
                             .target_device(memory.device())
                             .make_tensor();
    set_access_error(sharded, unreadable.c_str());
    sharded.unsafeGetTensorImpl()->*key_set_access::member = sharded.key_set().add(sharded_key);
    return sharded;
}

COVEY_INLINE piece* piece_of(const at::Tensor& tensor) {
    if (!tensor.defined() || !tensor.has_storage()) return nullptr;
    return tensor.storage().unsafeGetStorageImpl()->_mutable_data_ptr_no_checks().cast_context<piece>(&delete_piece);
}

COVEY_INLINE at::Tensor local_part(const at::Tensor& tensor) {
    const piece* const mine = piece_of(tensor);
    return mine != nullptr ? mine->memory : tensor;
}

COVEY_INLINE at::Tensor local_elements(const at::Tensor& tensor) {
    const piece* const mine = piece_of(tensor);
    return mine != nullptr ? mine->memory.slice(0, 0, std::max<std::int64_t>(tensor.numel() - mine->begin(), 0)) : tensor;
}

COVEY_INLINE void keep_piece(const at::Tensor& parameter, std::size_t rank, std::size_t ranks) {
    if (const piece* const known = piece_of(parameter)) {
        if (known->rank == rank && known->ranks == ranks) return;
        throw error(errc::bad_argument, "shard: the model was sharded for another team; construct it within the training function");
    }
    if (!parameter.is_leaf() || parameter.layout() != at::kStrided)
        throw error(errc::bad_argument, "shard: a parameter is sparse, or the result of an operation; register a dense, detached tensor");
    const piece layout{{}, parameter.sizes().vec(), rank, ranks};
    parameter.mutable_grad().reset();
    const at::Tensor sharded = make_sharded(cut_piece(parameter, layout), layout);
    piece_of(sharded)->origin = std::make_shared<const footprint>(parameter);
    parameter.set_data(sharded);
}

COVEY_INLINE const at::Tensor& gradient_of(const at::Tensor& parameter) {
    const piece* const mine = piece_of(parameter);
    at::Tensor& gradient = parameter.mutable_grad();
    if (mine != nullptr && gradient.defined() && piece_of(gradient) == nullptr)
        gradient = make_sharded(cut_piece(gradient.to_dense().expand(mine->shape), *mine), *mine);
    return gradient;
}

}  // namespace covey::libtorch::detail
