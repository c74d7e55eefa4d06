// The tensors and model descriptions of the Open Inference Protocol.
#pragma once

#include <covey/core/error.hpp>
#include <covey/http/half.hpp>

#include <concepts>
#include <cstdint>
#include <stdexcept>
#include <string>
#include <variant>
#include <vector>

namespace covey::http {

/// The elements of a tensor in row-major order: BOOL, UINT8 to UINT64, INT8 to INT64, FP32, FP64 or BYTES.
/// FP16 and BF16 elements are their bits as std::uint16_t; see `to_fp16` and `from_fp16`.
using tensor_data = std::variant<std::vector<bool>, std::vector<std::uint8_t>, std::vector<std::uint16_t>, std::vector<std::uint32_t>,
                                 std::vector<std::uint64_t>, std::vector<std::int8_t>, std::vector<std::int16_t>, std::vector<std::int32_t>,
                                 std::vector<std::int64_t>, std::vector<float>, std::vector<double>, std::vector<std::string>>;

/// An input or output of a model. Serializable.
struct tensor {
    std::string name{};                 ///< As declared in model_info.
    std::vector<std::int64_t> shape{};  ///< Its product is the number of elements.
    tensor_data data{};                 ///< The elements.

    /// Returns the elements. Throws std::logic_error if they have another type.
    template <class T>
        requires std::constructible_from<tensor_data, std::vector<T>>
    const std::vector<T>& values() const {
        if (const auto* const found = std::get_if<std::vector<T>>(&data)) return *found;
        throw basic_error<std::logic_error>("tensor::values: \"" + name + "\" has another element type; use the declared datatype");
    }
};

/// All inputs or all outputs of one request.
using tensors = std::vector<tensor>;

/// Declares an input or output.
struct tensor_info {
    std::string name{};                 ///< Unique among the inputs or outputs.
    std::string datatype{};             ///< Such as "FP32"; see tensor_data.
    std::vector<std::int64_t> shape{};  ///< -1 allows any size.
};

/// Declares a model. Requests and results are checked against it.
struct model_info {
    std::string name{};                  ///< The model's routes start with /v2/models/NAME.
    std::vector<tensor_info> inputs{};   ///< The model receives all of them, in this order.
    std::vector<tensor_info> outputs{};  ///< The model returns all of them, in any order.
    std::string version = "1";           ///< The version that the routes accept and report.
    std::string platform = "covey";      ///< Reported in the metadata.
};

}  // namespace covey::http
