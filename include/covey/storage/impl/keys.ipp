#include <covey/core/error.hpp>
#include <covey/storage/detail/keys.hpp>
#include <covey/storage/error.hpp>
#include <covey/util/hex.hpp>
#include <covey/util/text.hpp>

#include <openssl/rand.h>

#include <array>

namespace covey::storage::detail {

const char* key_fault(std::string_view key) noexcept {
    if (key.empty()) return "it is empty";
    if (key.size() > 1024) return "it is longer than 1024 bytes";
    if (util::has_control(key)) return "it has a control character";
    if (key.find('\\') != key.npos) return "it has a backslash, which some S3 servers take for a slash";
    for (std::size_t begin = 0; begin <= key.size();) {
        const std::string_view name = key.substr(begin, key.find('/', begin) - begin);
        if (name.empty()) return "it has a leading, trailing or double slash";
        if (name == "." || name == "..") return "it has a component \".\" or \"..\"";
        if (name.size() > 255) return "it has a component of more than 255 bytes";
        if (name.starts_with(temporary_prefix)) return "names that begin with \".covey-tmp-\" are reserved";
        begin += name.size() + 1;
    }
    return nullptr;
}

void check_key(std::string_view key, const char* what) {
    if (const char* const fault = key_fault(key)) {
        throw error(errc::bad_argument, std::string("invalid storage ") + what + " \"" + printable(key) + "\": " + fault);
    }
}

std::string printable(std::string_view text) {
    constexpr std::size_t length_max = 300;
    return util::printable(text, length_max) + (text.size() > length_max ? "..." : "");
}

std::string random_token() {
    std::array<unsigned char, 16> random{};
    if (RAND_bytes(random.data(), static_cast<int>(random.size())) != 1) throw storage_error("OpenSSL cannot generate random bytes");
    return util::to_hex(std::as_bytes(std::span(random)));
}

}  // namespace covey::storage::detail
