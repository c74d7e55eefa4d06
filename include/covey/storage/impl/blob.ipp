#include <covey/storage/detail/blob.hpp>
#include <covey/storage/error.hpp>

#include <openssl/evp.h>

#include <algorithm>
#include <cstdint>
#include <cstring>
#include <memory>

namespace covey::storage::detail {
namespace {

constexpr std::array<char, 8> blob_magic{'C', 'O', 'V', 'E', 'Y', 'B', 'L', 'B'};
constexpr std::uint32_t blob_version = 1;

struct header_fields {
    std::array<char, 8> magic;
    std::uint32_t version;
    std::uint32_t inverted_version;  // tells a damaged version from a newer one
    std::uint64_t length;
    blob_checksum checksum;
};
static_assert(sizeof(header_fields) == sizeof(blob_header));

}  // namespace

/// AES-128-GMAC with a zero key and nonce: a 128-bit polynomial checksum that processors accelerate. It authenticates nothing.
blob_checksum checksum_of(bytes_view value) {
    constexpr std::array<unsigned char, 16> zeros{};
    constexpr std::size_t chunk = std::size_t{1} << 30;
    const std::unique_ptr<EVP_CIPHER_CTX, void (*)(EVP_CIPHER_CTX*)> context(EVP_CIPHER_CTX_new(), &EVP_CIPHER_CTX_free);
    static const EVP_CIPHER* const cipher =
        EVP_CIPHER_fetch(nullptr, "AES-128-GCM", nullptr);  // fetching takes longer than a short checksum
    bool good =
        context != nullptr && cipher != nullptr && EVP_EncryptInit_ex(context.get(), cipher, nullptr, zeros.data(), zeros.data()) == 1;
    int written = 0;
    for (std::size_t at = 0; good && at < value.size(); at += chunk) {
        const auto* const data = reinterpret_cast<const unsigned char*>(value.data() + at);
        good = EVP_EncryptUpdate(context.get(), nullptr, &written, data, static_cast<int>(std::min(chunk, value.size() - at))) == 1;
    }
    blob_checksum result{};
    good = good && EVP_EncryptFinal_ex(context.get(), result.data(), &written) == 1 &&
           EVP_CIPHER_CTX_ctrl(context.get(), EVP_CTRL_AEAD_GET_TAG, static_cast<int>(result.size()), result.data()) == 1;
    if (!good) throw storage_error("cannot compute a checksum: OpenSSL does not provide AES-128-GCM");
    return result;
}

blob_header make_header(bytes_view value) {
    return std::bit_cast<blob_header>(header_fields{blob_magic, blob_version, ~blob_version, value.size(), checksum_of(value)});
}

bytes_view decode_blob(bytes_view stored, const std::string& name) {
    const auto damaged = [&](const std::string& cause) { return corrupt(name + " is corrupt: " + cause); };
    header_fields header{};
    if (!stored.empty()) std::memcpy(&header, stored.data(), std::min(sizeof header, stored.size()));
    if (stored.size() >= blob_magic.size() && header.magic != blob_magic) throw damaged("it does not begin with a blob header");
    const bool has_version = stored.size() >= offsetof(header_fields, length) && header.inverted_version == ~header.version;
    if (has_version && header.version > blob_version) {
        throw unsupported_version(name + " has format version " + std::to_string(header.version) + ", but this build reads only version " +
                                  std::to_string(blob_version) + ": upgrade covey");
    }
    if (stored.size() < sizeof header) throw damaged("it is shorter than a blob header");
    if (!has_version || header.version != blob_version) throw damaged("its format version is invalid");
    const bytes_view value = stored.subspan(sizeof header);
    if (value.size() != header.length) {
        throw damaged("it has " + std::to_string(value.size()) + " bytes instead of " + std::to_string(header.length));
    }
    if (checksum_of(value) != header.checksum) throw damaged("its checksum does not match");
    return value;
}

}  // namespace covey::storage::detail
