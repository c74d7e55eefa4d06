// The stand-in's operations. Each runs on the CPU twice: at once on zeros, which gives the shapes of its results, and later in its stream.
#include "stand_in.hpp"

#include <gpu/fake_cuda.hpp>

#include <ATen/CPUGeneratorImpl.h>
#include <ATen/Context.h>
#include <ATen/EmptyTensor.h>
#include <ATen/core/dispatch/Dispatcher.h>
#include <ATen/ops/empty.h>
#include <ATen/ops/empty_strided.h>
#include <ATen/ops/from_blob.h>
#include <c10/core/DeviceGuard.h>
#include <c10/core/InferenceMode.h>
#include <torch/library.h>

#include <algorithm>
#include <cstring>
#include <optional>

namespace stand_in {

namespace {

using torch::jit::Stack;
constexpr c10::DispatchKeySet cuda_key(c10::DispatchKey::CUDA);

/// Returns the tensor as the device sees it. Like a kernel's argument, it does not keep the memory allocated.
at::Tensor inside(const at::Tensor& tensor) {
    if (tensor.numel() == 0) return at::empty(tensor.sizes(), tensor.scalar_type());
    return at::from_blob(fake_cuda::on_device(tensor.const_data_ptr()), tensor.sizes(), tensor.strides(), tensor.scalar_type());
}

at::Tensor empty(c10::IntArrayRef sizes, std::optional<at::ScalarType> type, std::optional<at::Layout> /*layout*/,
                 std::optional<at::Device> device, std::optional<bool> /*is_pinned*/, std::optional<at::MemoryFormat> format) {
    const c10::DeviceGuard guard(device.value_or(at::kCUDA));
    return at::detail::empty_generic(sizes, allocator(), cuda_key, c10::dtype_or_default(type), format);
}

at::Tensor empty_strided(c10::IntArrayRef sizes, c10::IntArrayRef strides, std::optional<at::ScalarType> type,
                         std::optional<at::Layout> /*layout*/, std::optional<at::Device> device, std::optional<bool> /*is_pinned*/) {
    const c10::DeviceGuard guard(device.value_or(at::kCUDA));
    return at::detail::empty_strided_generic(sizes, strides, allocator(), cuda_key, c10::dtype_or_default(type));
}

// NOLINTBEGIN(bugprone-return-const-ref-from-parameter): the signature is that of libtorch's operation
const at::Tensor& resize_in_place(const at::Tensor& self, c10::IntArrayRef sizes, std::optional<at::MemoryFormat> /*format*/) {
    if (self.sizes() == sizes) return self;
    const c10::Storage& storage = self.storage();
    const std::size_t bytes =
        at::detail::computeStorageNbytesContiguous(sizes, self.itemsize(), static_cast<std::size_t>(self.storage_offset()));
    if (bytes > storage.nbytes()) {
        const c10::DeviceGuard guard(self.device());
        c10::DataPtr larger = allocator()->allocate(bytes);
        if (storage.nbytes() != 0) allocator()->copy_data(larger.get(), storage.data(), storage.nbytes());
        storage.set_data_ptr_noswap(std::move(larger));
        storage.set_nbytes(bytes);
    }
    self.unsafeGetTensorImpl()->set_sizes_contiguous(sizes);
    return self;
}
// NOLINTEND(bugprone-return-const-ref-from-parameter)

at::Tensor& copy(at::Tensor& to, const at::Tensor& from, bool /*non_blocking*/) {
    if (to.numel() == 0) return to;
    const auto run = [target = to.is_cuda() ? inside(to) : to, source = from.is_cuda() ? inside(from) : from] {
        const c10::InferenceMode without_autograd;
        target.copy_(source);
    };
    if (to.device() == from.device()) {
        enqueue(to.device(), run);
        return to;
    }
    if (from.is_cuda()) synchronize(from.device(), to.is_cpu() ? from.nbytes() : 0);
    if (to.is_cuda()) synchronize(to.device());
    run();
    return to;
}

/// Returns the arguments with `change(tensor)` in place of each defined tensor.
template <class Change>
Stack transform(Stack arguments, const Change& change) {
    for (c10::IValue& each : arguments) {
        if (each.isTensor() && each.toTensor().defined()) each = change(each.toTensor());
        if (!each.isTensorList()) continue;
        std::vector<at::Tensor> list = each.toTensorVector();
        for (at::Tensor& element : list) element = change(element);
        each = std::move(list);
    }
    return arguments;
}

c10::Device common_device(const c10::FunctionSchema& schema, const Stack& arguments) {
    std::optional<c10::Device> found;
    transform(arguments, [&](const at::Tensor& each) {
        if (each.is_cpu() && each.dim() == 0) return each;
        TORCH_CHECK(found.value_or(each.device()) == each.device(), schema.name(), ": expected all tensors to be on the same device");
        found = each.device();
        return each;
    });
    return found.value();
}

/// A random operation takes its state from the device's generator when it is called.
void give_generators(const c10::FunctionSchema& schema, c10::Device device, Stack& trial, Stack& real) {
    const std::optional<int> position = schema.argumentIndexWithName("generator");
    if (!position) return;
    at::Generator generator = at::globalContext().defaultGenerator(device);
    const std::lock_guard lock(generator.mutex());
    const std::uint64_t seed = generator.get<at::CPUGeneratorImpl>()->random64();
    for (Stack* each : {&trial, &real}) each->at(static_cast<std::size_t>(*position)) = at::detail::createCPUGenerator(seed);
}

/// Returns the position of the argument that a result is, if it is one.
std::optional<std::size_t> aliased_argument(const c10::FunctionSchema& schema, std::size_t result) {
    const c10::AliasInfo* const alias = schema.returns()[result].alias_info();
    for (std::size_t i = 0; alias != nullptr && i < schema.arguments().size(); ++i) {
        const c10::AliasInfo* const other = schema.arguments()[i].alias_info();
        if (other != nullptr && *other == *alias) return i;
    }
    return std::nullopt;
}

void run_late(const c10::OperatorHandle& operation, Stack* stack) {
    const c10::FunctionSchema& schema = operation.schema();
    const auto is_view = [](const c10::Argument& each) { return each.alias_info() != nullptr && !each.alias_info()->isWrite(); };
    if (std::ranges::any_of(schema.returns(), is_view)) return operation.callBoxedForDispatchKey(c10::DispatchKey::CPU, *stack);

    const Stack arguments = torch::jit::pop(*stack, schema.arguments().size());
    const c10::Device device = common_device(schema, arguments);
    const auto is_number = [](const c10::Argument& each) { return each.type()->kind() != c10::TypeKind::TensorType; };
    const bool needs_values = operation.hasTag(at::Tag::dynamic_output_shape) || std::ranges::any_of(schema.returns(), is_number);
    if (needs_values) synchronize(device);
    Stack results = transform(arguments, [needs_values](const at::Tensor& each) {
        if (each.is_cpu()) return each;
        return needs_values ? inside(each).clone() : at::empty_strided(each.sizes(), each.strides(), each.scalar_type()).zero_();
    });
    Stack seeded = arguments;
    give_generators(schema, device, results, seeded);
    operation.callBoxed(results);

    std::vector<at::Tensor> targets(results.size());  // of the results that are new tensors
    for (std::size_t i = 0; i < results.size(); ++i) {
        if (!results[i].isTensor() || !results[i].toTensor().defined()) continue;
        const at::Tensor shape = results[i].toTensor();
        if (const std::optional<std::size_t> written = aliased_argument(schema, i)) {
            results[i] = resize_in_place(arguments[*written].toTensor(), shape.sizes(), {});
        } else {
            results[i] = empty_strided(shape.sizes(), shape.strides(), shape.scalar_type(), {}, device, {});
            targets[i] = inside(results[i].toTensor());
        }
    }
    Stack real = transform(std::move(seeded), [](const at::Tensor& each) {
        if (each.is_cuda()) return inside(each);
        return each.unsafeGetTensorImpl()->is_wrapped_number() ? each : each.detach().clone();
    });
    enqueue(device, [operation, real = std::move(real), targets = std::move(targets)]() mutable {
        const c10::InferenceMode without_autograd;
        operation.callBoxed(real);
        for (std::size_t i = 0; i < targets.size(); ++i) {
            if (targets[i].defined()) targets[i].copy_(real[i].toTensor());
        }
    });
    stack->insert(stack->end(), results.begin(), results.end());
}

}  // namespace

// NOLINTBEGIN(readability-identifier-naming)
TORCH_LIBRARY_IMPL(aten, CUDA, library) {
    library.impl("empty.memory_format", &empty);
    library.impl("empty_strided", &empty_strided);
    library.impl("resize_", &resize_in_place);
    library.impl("copy_", &copy);
}
TORCH_LIBRARY_IMPL(_, CUDA, library) { library.fallback(torch::CppFunction::makeFromBoxedFunction<&run_late>()); }
// NOLINTEND(readability-identifier-naming)

}  // namespace stand_in
