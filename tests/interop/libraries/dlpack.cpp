#include <interop/support.hpp>

#include <covey/object/dlpack.hpp>

#include <numeric>

namespace covey_test_interop {

TEST_CASE("a buffer becomes a DLPack tensor and a range again, without a copy", "[interop][dlpack]") {
    buffer<float> elements = allocate<float>(6);
    std::iota(elements.begin(), elements.end(), 0.0F);
    const float* const first = elements.data();
    CHECK_THROWS_WITH(to_dlpack(std::move(elements), {4, 2}), Catch::Contains("8 elements"));

    DLManagedTensor* const tensor = to_dlpack(std::move(elements), {2, 3});  // NOLINT(bugprone-use-after-move): a refusal leaves it
    const DLTensor& seen = tensor->dl_tensor;
    CHECK((seen.data == first && seen.ndim == 2 && seen.device.device_type == kDLCPU && seen.dtype.code == kDLFloat &&
           seen.dtype.bits == 32));
    CHECK((seen.shape[0] == 2 && seen.shape[1] == 3 && seen.strides[0] == 3 && seen.strides[1] == 1));
    const dlpack_buffer<float> back(tensor);
    CHECK((std::span(back).data() == first && back.size() == 6 && back.shape().size() == 2));
}

TEST_CASE("a foreign tensor is deleted once, whether it is taken or refused", "[interop][dlpack]") {
    std::array<std::int32_t, 8> elements{0, 1, 2, 3, 4, 5, 6, 7};
    std::array<std::int64_t, 3> shape{2, 1, 3}, strides{3, 99, 1};
    int deletions = 0;
    DLManagedTensor tensor{{elements.data(), {kDLCPU, 0}, 3, {kDLInt, 32, 1}, shape.data(), strides.data(), 8},
                           &deletions,
                           [](DLManagedTensor* self) { ++*static_cast<int*>(self->manager_ctx); }};
    {
        const dlpack_buffer<std::int32_t> taken(&tensor);
        CHECK((std::vector(taken.begin(), taken.end()) == std::vector{2, 3, 4, 5, 6, 7} && deletions == 0));
    }
    CHECK_THROWS_WITH(dlpack_buffer<float>(&tensor), Catch::Contains("type code"));
    CHECK_THROWS_WITH(dlpack_buffer<std::uint32_t>(&tensor), Catch::Contains("type code"));
    strides = {1, 1, 2};
    CHECK_THROWS_WITH(dlpack_buffer<std::int32_t>(&tensor), Catch::Contains("row-major"));
    shape[0] = -2;
    CHECK_THROWS_WITH(dlpack_buffer<std::int32_t>(&tensor), Catch::Contains("negative"));
    tensor.dl_tensor.device.device_type = kDLCUDA;
    CHECK_THROWS_WITH(dlpack_buffer<std::int32_t>(&tensor), Catch::Contains("gpu::from_dlpack"));
    CHECK(deletions == 6);
}

}  // namespace covey_test_interop
