#include <peerd/common/failure.hpp>

#include <peerd/launch/process.hpp>

#include <covey/call/exception.hpp>
#include <covey/core/error.hpp>
#include <covey/storage/error.hpp>

#include <array>

namespace peerd {

namespace {

constexpr std::array failure_names{"failed",      "bad_argument", "not_found",  "conflict",      "auth_failed",  "too_old",
                                   "unreachable", "timed_out",    "overloaded", "insecure_bind", "start_failed", "commit_failed"};
static_assert(failure_names.size() == static_cast<std::size_t>(failure_code::commit_failed) + 1);

failure_code code_of_library(const std::error_code& code) {
    using covey::errc;
    switch (static_cast<errc>(code.value())) {
        case errc::unreachable: return failure_code::unreachable;
        case errc::timed_out: return failure_code::timed_out;
        case errc::build_mismatch: return failure_code::too_old;
        case errc::auth_failed:
        case errc::wrong_cluster: return failure_code::auth_failed;
        case errc::bad_address:
        case errc::bad_argument: return failure_code::bad_argument;
        case errc::insecure_bind: return failure_code::insecure_bind;
        case errc::address_in_use: return failure_code::conflict;
        case errc::overloaded: return failure_code::overloaded;
        default: return failure_code::failed;
    }
}

failure_report without_remedy(failure_code code, const std::string& message) { return {code, message, {}, message}; }

}  // namespace

const char* code_name(failure_code code) { return failure_names.at(static_cast<std::size_t>(code)); }

bool is_from_callee(const std::exception& caught) noexcept { return covey::as_remote_error(caught) != nullptr; }

failure_report current_failure() {
    try {
        throw;
    } catch (const coded_failure& e) {
        return e.report();
    } catch (const covey::remote_error& e) {
        return without_remedy(code_of_library(e.thrown_code()), e.message());
    } catch (const covey::error& e) {
        return without_remedy(code_of_library(e.code()), e.what());
    } catch (const start_failure& e) {
        return without_remedy(e.exit_code == 2 ? failure_code::bad_argument : failure_code::start_failed, e.what);
    } catch (const std::exception& e) {
        return without_remedy(failure_code::failed, e.what());
    }
}

}  // namespace peerd

template struct covey::expose_exception<peerd::request_error>;
template struct covey::expose_exception<peerd::coded_error<covey::storage::storage_error>>;
