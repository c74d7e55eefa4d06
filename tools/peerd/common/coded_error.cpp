// What `throw_failure` throws. It needs no other code, so fuzzers of single files can link it.
#include <peerd/common/failure.hpp>

namespace peerd {

/// A call sends only the type's name and the text of an exception. So this number has twice the code, and 1 if the text ends with a
/// remedy. The name is part of the wire format.
template <int Number>
struct coded_error : request_error {
    explicit coded_error(const request_error& error) : request_error(error) {}
};

namespace {

constexpr int failure_code_count = static_cast<int>(failure_code::commit_failed) + 1;

template <int Number = 0>
[[noreturn]] void throw_coded(int number, const request_error& error) {
    if constexpr (Number + 1 < 2 * failure_code_count) {
        if (number != Number) throw_coded<Number + 1>(number, error);
    }
    throw coded_error<Number>(error);
}

}  // namespace

void throw_failure(failure_code code, const std::string& cause, const std::string& remedy) {
    throw_coded(2 * static_cast<int>(code) + (remedy.empty() ? 0 : 1), request_error(code, cause, remedy));
}

}  // namespace peerd
