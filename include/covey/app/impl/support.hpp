// What the client and the app share.
#pragma once

#include <covey/app/detail/protocol.hpp>
#include <covey/sched/pool.hpp>
#include <covey/task/on.hpp>

#include <openssl/crypto.h>
#include <openssl/sha.h>
#include <unistd.h>

#include <array>
#include <cstdlib>

namespace covey::app::detail {

/// The statuses of refusals that have an error code of their own.
enum refusal : int { no_function = 404, key_taken = 409, no_call = 410, other_types = 422, no_storage = 501, too_many = 507 };

inline constexpr std::size_t max_result_bytes = std::size_t{64} << 20;

/// The one thread for sockets and leases. State that only its tasks use needs no lock. Never destroyed, as other pools may still use it.
inline pool& io_thread() {
    static auto* const instance = new pool(pool_options{.threads = 1, .name = "covey-app"});
    return *instance;
}

inline std::string variable(const char* name) {
    const char* const value = std::getenv(name);
    return value == nullptr ? "" : value;
}

/// Returns 32 hexadecimal digits.
inline std::string digest_of(std::string_view text) {
    std::array<unsigned char, SHA256_DIGEST_LENGTH> hash{};
    if (SHA256(reinterpret_cast<const unsigned char*>(text.data()), text.size(), hash.data()) == nullptr)
        throw basic_error<>("cannot name a call: OpenSSL does not provide SHA-256");
    OPENSSL_thread_stop();  // this thread may outlive OpenSSL's cleanup at exit
    return util::to_hex(std::as_bytes(std::span(hash).first(16)));
}

inline std::string random_key() {
    std::array<unsigned char, 16> bits{};
    if (::getentropy(bits.data(), bits.size()) != 0) throw basic_error<>("cannot name a call: the system has no random numbers");
    return util::to_hex(std::as_bytes(std::span(bits)));
}

inline bool is_hex(std::string_view text, std::size_t digits) noexcept {
    return text.size() == digits && text.find_first_not_of("0123456789abcdef") == text.npos;
}

/// A call's id is APP/HANDLE. The handle is the identity of its store, followed by its key.
inline constexpr std::size_t identity_digits = 8, key_digits = 32;

/// Sends a request to the app's port, which stays open for a second if it is to count as load.
task<void> hold_request(std::string app, client_options options, bool is_load);

}  // namespace covey::app::detail
