#include <covey/call/exception.hpp>
#include <covey/core/simulated_system.hpp>
#include <covey/durable/detail/support.hpp>
#include <covey/durable/error.hpp>
#include <covey/storage/error.hpp>

#include <openssl/crypto.h>
#include <openssl/evp.h>
#include <openssl/sha.h>
#include <unistd.h>

#include <charconv>

template struct covey::expose_exception<covey::durable::suspended>;
template struct covey::expose_exception<covey::durable::fenced>;
template struct covey::expose_exception<covey::durable::step_failed>;

namespace covey::durable::detail {
namespace {

constexpr std::uint32_t format_version = 1;
constexpr std::size_t key_digits = 20;

}  // namespace

std::string sha256(bytes_view data) {
    std::string digest(SHA256_DIGEST_LENGTH, '\0');
    static const EVP_MD* const algorithm = EVP_MD_fetch(nullptr, "SHA256", nullptr);  // fetching takes longer than a short hash
    if (algorithm == nullptr ||
        EVP_Digest(data.data(), data.size(), reinterpret_cast<unsigned char*>(digest.data()), nullptr, algorithm, nullptr) != 1) {
        throw storage::storage_error("OpenSSL does not provide SHA-256");
    }
    OPENSSL_thread_stop();  // this thread may outlive OpenSSL's cleanup at exit
    return digest;
}

std::string random_bytes(std::size_t count) {
    std::string bytes(count, '\0');
    if (simulated_system* const system = simulated_system::current()) {
        for (char& each : bytes) each = static_cast<char>(system->random());
    } else if (::getentropy(bytes.data(), count) != 0) {
        throw storage::storage_error("the system has no random numbers");
    }
    return bytes;
}

std::string sortable(std::uint64_t number) {
    std::string bytes(8, '\0');
    for (std::size_t i = 8; i-- > 0; number >>= 8) bytes[i] = static_cast<char>(number & 0xff);
    return bytes;
}

std::uint64_t sortable_at(std::string_view bytes, std::size_t offset) {
    if (bytes.size() < offset + 8) throw storage::corrupt("a journal entry is corrupt: it is too short");
    std::uint64_t number = 0;
    for (const char c : bytes.substr(offset, 8)) number = (number << 8) | static_cast<unsigned char>(c);
    return number;
}

std::string numbered_key(std::string_view prefix, std::uint64_t number) {
    const std::string digits = std::to_string(number);
    return std::string(prefix).append(key_digits - digits.size(), '0').append(digits);
}

std::optional<std::uint64_t> number_in_key(std::string_view prefix, std::string_view key) {
    if (!key.starts_with(prefix) || key.size() != prefix.size() + key_digits) return std::nullopt;
    std::uint64_t number = 0;
    const auto [end, fault] = std::from_chars(key.data() + prefix.size(), key.data() + key.size(), number);
    if (fault != std::errc() || end != key.data() + key.size()) return std::nullopt;
    return number;
}

void write_header(byte_writer& out, std::string_view magic) {
    out.raw(as_bytes_view(magic));
    out.number(format_version);
}

void read_header(byte_reader& in, std::string_view magic, const std::string& name) {
    if (as_text(in.raw(magic.size())) != magic) throw error(errc::bad_message, "it has another format");
    const auto version = in.number<std::uint32_t>();
    if (version == 0) throw error(errc::bad_message, "its format version is invalid");
    if (version > format_version) {
        throw storage::unsupported_version(name + " has format version " + std::to_string(version) +
                                           ", but this build reads only version " + std::to_string(format_version) + ": upgrade covey");
    }
}

}  // namespace covey::durable::detail
