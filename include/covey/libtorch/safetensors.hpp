// Models in and out: the safetensors format, and the weights of TorchScript files.
#pragma once

#include <covey/core/bytes.hpp>

#include <ATen/core/Tensor.h>

#include <cstddef>
#include <map>
#include <string>
#include <vector>

namespace torch::nn {
class Module;  // NOLINT(readability-identifier-naming)
}

namespace covey::libtorch {

/// Tensors by name, as in PyTorch's `state_dict`.
using tensor_map = std::map<std::string, at::Tensor>;

/// The contents of a safetensors file.
struct safetensors {
    tensor_map tensors;                             ///< on the CPU
    std::map<std::string, std::string> metadata{};  ///< free text, in UTF-8
};

/// Reads a file, which blocks. Throws std::system_error, and errc::bad_message with the cause if the file is not valid.
safetensors read_safetensors(const std::string& path);
/// The same for bytes in memory.
safetensors decode_safetensors(bytes_view bytes);
/// Replaces a file atomically, which blocks. Metadata "format" defaults to "pt". Throws std::system_error, and errc::bad_argument for a
/// tensor or a name that the format cannot hold.
void write_safetensors(const std::string& path, const safetensors& contents);
/// The same into memory.
std::vector<std::byte> encode_safetensors(const safetensors& contents);

/// Returns the parameters and buffers of a file from `torch.jit.save`. Such a file can contain code, so read only one that you trust.
/// Throws errc::bad_message.
tensor_map read_torchscript(const std::string& path);

/// Returns the parameters and buffers of a model. They share its memory.
tensor_map state_dict(const torch::nn::Module& model);

/// The options of `load_state_dict`.
struct load_options {
    bool allow_missing = false;  ///< parameters and buffers without a tensor keep their values
    bool allow_unused = false;   ///< tensors that the model lacks are ignored
};

/// Copies tensors into the parameters and buffers of the same names, converting floating-point types. A tied parameter needs only one of
/// its names. Throws errc::bad_argument, and changes nothing, for a tensor that is missing, unused, or of another shape or kind.
void load_state_dict(torch::nn::Module& model, const tensor_map& from, load_options options = {});

}  // namespace covey::libtorch
