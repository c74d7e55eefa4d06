#include <peerd/apps/stored_formats.hpp>

#include <peerd/records/record_json.hpp>

#include <array>
#include <memory>
#include <stdexcept>

#include <openssl/evp.h>
#include <openssl/rand.h>

namespace peerd {

PEERD_JSON_FIELDS(schedule_rule, cron, zone, missed, overlap)
PEERD_JSON_FIELDS(schedule_progress, handled, pending, started, skipped)
PEERD_JSON_FIELDS(app_build, number, program, blobs, argv, environment, secrets, idle_s, ready_limit_s, by)
PEERD_JSON_FIELDS(app_record, daemon, machine, listen, builds)

namespace {

constexpr int secret_nonce_bytes = 12;
constexpr int secret_tag_bytes = 16;

std::string format_line(const std::string& kind) { return "covey-" + kind + " 1\n"; }

[[noreturn]] void reject_damaged(const std::string& kind) { throw std::runtime_error("the stored " + kind + " is damaged"); }

std::string_view after_format_line(std::string_view value, const std::string& kind) {
    if (value.starts_with(format_line(kind))) return value.substr(format_line(kind).size());
    if (!value.starts_with("covey-" + kind + " ")) reject_damaged(kind);
    throw std::runtime_error("the stored " + kind + " has a newer format; upgrade peerd");
}

const unsigned char* as_openssl_bytes(std::string_view text) { return reinterpret_cast<const unsigned char*>(text.data()); }

/// Encrypts and writes `tag`, or decrypts and checks it. Returns nothing on failure.
std::optional<std::string> apply_secret_cipher(bool encrypts, const covey::net::cluster_key& key, const std::string& name,
                                               std::string_view nonce, std::string_view input, std::string& tag) {
    std::array<std::byte, 32> derived{};
    const std::string purpose = format_line("secret") + name;
    key.derive(std::as_bytes(std::span(purpose)), derived);
    const std::unique_ptr<EVP_CIPHER_CTX, void (*)(EVP_CIPHER_CTX*)> owner(EVP_CIPHER_CTX_new(), EVP_CIPHER_CTX_free);
    EVP_CIPHER_CTX* const cipher = owner.get();
    std::string output(input.size(), '\0');
    auto* const out = reinterpret_cast<unsigned char*>(output.data());
    int written = 0;
    const bool has_worked = cipher != nullptr &&
                            EVP_CipherInit_ex(cipher, EVP_aes_256_gcm(), nullptr, reinterpret_cast<const unsigned char*>(derived.data()),
                                              as_openssl_bytes(nonce), encrypts ? 1 : 0) == 1 &&
                            EVP_CipherUpdate(cipher, out, &written, as_openssl_bytes(input), static_cast<int>(input.size())) == 1 &&
                            (encrypts || EVP_CIPHER_CTX_ctrl(cipher, EVP_CTRL_GCM_SET_TAG, secret_tag_bytes, tag.data()) == 1) &&
                            EVP_CipherFinal_ex(cipher, out + written, &written) == 1 &&
                            (!encrypts || EVP_CIPHER_CTX_ctrl(cipher, EVP_CTRL_GCM_GET_TAG, secret_tag_bytes, tag.data()) == 1);
    OPENSSL_cleanse(derived.data(), derived.size());
    return has_worked ? std::optional(std::move(output)) : std::nullopt;
}

}  // namespace

void check_secret_name(const std::string& name) {
    const bool is_valid = !name.empty() && name.size() <= 128 && (name[0] < '0' || name[0] > '9') &&
                          name.find_first_not_of("ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789_") == std::string::npos;
    // The text is not quoted: it may be NAME=VALUE.
    if (!is_valid)
        throw std::runtime_error(
            "a secret's name is that of an environment variable: up to 128 letters, digits and '_', and it cannot begin with a digit");
}

std::string seal_secret(const covey::net::cluster_key& key, const std::string& name, std::string_view value) {
    check_secret_name(name);
    if (value.empty() || value.size() > max_secret_bytes || value.find('\0') != std::string_view::npos)
        throw std::runtime_error("a secret has 1 byte to 64 KiB and no NUL byte; encode binary data with base64");
    std::string nonce(secret_nonce_bytes, '\0');
    std::string tag(secret_tag_bytes, '\0');
    std::optional<std::string> encrypted;
    if (RAND_bytes(reinterpret_cast<unsigned char*>(nonce.data()), secret_nonce_bytes) == 1)
        encrypted = apply_secret_cipher(true, key, name, nonce, value, tag);
    if (!encrypted) throw std::runtime_error("OpenSSL cannot encrypt the secret");
    return format_line("secret") + nonce + tag + *encrypted;
}

std::string open_secret(const std::vector<covey::net::cluster_key>& keys, const std::string& name, std::string_view sealed) {
    constexpr std::size_t header_bytes = secret_nonce_bytes + secret_tag_bytes;
    const std::string_view body = after_format_line(sealed, "secret");
    if (body.size() <= header_bytes || body.size() > header_bytes + max_secret_bytes) reject_damaged("secret");
    std::string tag(body.substr(secret_nonce_bytes, secret_tag_bytes));
    for (const covey::net::cluster_key& key : keys) {
        if (auto value = apply_secret_cipher(false, key, name, body, body.substr(header_bytes), tag)) return std::move(*value);
    }
    throw std::runtime_error("cannot decrypt the secret " + name + ": it is damaged, or was set with another peerd up --secrets-key");
}

std::string encode_schedule(const schedule_record& schedule) {
    const nlohmann::json head = {{"rule", schedule.rule}, {"progress", schedule.progress}};
    return format_line("schedule") + head.dump() + "\n" + schedule.job;
}

schedule_record decode_schedule(std::string_view value) {
    const std::string_view body = after_format_line(value, "schedule");
    const std::size_t end = body.find('\n');
    if (end == std::string_view::npos) reject_damaged("schedule");
    try {
        const nlohmann::json head = nlohmann::json::parse(body.substr(0, end));
        schedule_record schedule{head.at("rule"), head.at("progress"), std::string(body.substr(end + 1))};
        if (schedule.rule.missed > missed_policy::skip || schedule.rule.overlap > overlap_policy::allow) reject_damaged("schedule");
        return schedule;
    } catch (const std::exception&) {
        reject_damaged("schedule");
    }
}

std::string encode_app(const app_record& app) {
    try {
        return format_line("app") + nlohmann::json(app).dump();
    } catch (const nlohmann::json::exception&) {
        throw std::runtime_error("an app's arguments and environment must be UTF-8");
    }
}

app_record decode_app(std::string_view value) {
    const std::string_view body = after_format_line(value, "app");
    try {
        app_record app = nlohmann::json::parse(body);
        if (app.builds.empty()) reject_damaged("app");
        return app;
    } catch (const std::exception&) {
        reject_damaged("app");
    }
}

}  // namespace peerd
