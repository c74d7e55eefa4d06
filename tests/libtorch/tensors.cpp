// Tensors as serializable values.
#include <libtorch/support.hpp>

#include <covey/core/random.hpp>

namespace covey_test_libtorch_tensors {

using namespace covey_test_libtorch;
using Catch::Contains;

covey::byte_buffer encoded(const at::Tensor& tensor) {
    covey::byte_buffer bytes;
    covey::wire::encode(bytes, tensor);
    return bytes;
}

at::Tensor round_trip(const at::Tensor& tensor) { return covey::wire::decode<at::Tensor>(encoded(tensor)); }

TEST_CASE("tensors keep their type, shape and values", "[libtorch]") {
    const at::Tensor values = pattern(3, 4, 1).mul(50).abs();
    for (const at::ScalarType type : {at::kFloat, at::kDouble, at::kHalf, at::kBFloat16, at::kLong, at::kInt, at::kByte, at::kBool}) {
        const at::Tensor typed = values.to(type);
        for (const at::Tensor& tensor : {typed, typed.t(), typed[1][2], typed.narrow(0, 1, 0), typed[0].expand({2, 4})}) {
            const at::Tensor copy = round_trip(tensor);
            CHECK((copy.scalar_type() == type && copy.equal(tensor)));
        }
    }
    const at::Tensor conjugate = at::complex(values, values).conj();
    CHECK(round_trip(conjugate).equal(conjugate));
    CHECK(!round_trip({}).defined());
    CHECK(!round_trip(values.clone().set_requires_grad(true)).requires_grad());
    CHECK_THROWS_WITH(encoded(values.to_sparse()), Contains("to_dense()"));
}

TEST_CASE("a damaged tensor is refused or decodes within its message", "[libtorch]") {
    covey::random_source random(1);
    for (int i = 0; i < 3000; ++i) {
        covey::byte_buffer bytes = encoded(pattern(2, 3, 1));
        bytes.data()[random.below(18)] = static_cast<std::byte>(random.next());
        if (i % 3 == 0) bytes.truncate(random.below(bytes.size()));
        try {
            const auto tensor = covey::wire::decode<at::Tensor>(bytes);
            REQUIRE((!tensor.defined() || tensor.nbytes() < bytes.size()));
        } catch (const covey::error& e) {
            REQUIRE(e.code() == covey::errc::bad_message);
        }
    }
}

at::Tensor double_in_place(const at::Tensor& tensor) { return tensor.mul_(2); }

TEST_CASE("a call gets its own copy of a tensor, also on the caller's peer", "[libtorch]") {
    group peers(2);
    const at::Tensor ones = at::ones({300, 300});
    for (const std::size_t target : {0U, 1U}) {
        CHECK(peers[0].run(covey::remote(covey::on(peers.id(target)), fn<double_in_place>, ones)).equal(at::full({300, 300}, 2.0F)));
        CHECK(ones.max().item<float>() == 1);
    }
}

}  // namespace covey_test_libtorch_tensors
