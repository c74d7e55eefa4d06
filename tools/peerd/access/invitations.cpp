#include <peerd/access/invitations.hpp>

#include <peerd/access/accounts.hpp>
#include <peerd/access/spare_logins.hpp>
#include <peerd/common/audit_log.hpp>
#include <peerd/common/failure.hpp>
#include <peerd/common/text.hpp>
#include <peerd/jobs/job_service.hpp>
#include <peerd/launch/job_report.hpp>
#include <peerd/launch/process.hpp>

#include <covey/call/detail/certificate_rules.hpp>
#include <covey/call/expose.hpp>
#include <covey/peer.hpp>
#include <covey/process/detail/image_inputs.hpp>

#include <openssl/pem.h>
#include <openssl/x509.h>

#include <array>

namespace peerd {

namespace {

using covey::net::link_role;

/// A record below this prefix is named as a used invitation is, and is kept until that has expired.
constexpr const char* used_invitations_prefix = "invitation/";
/// The time of issue, the lifetime and random digits follow, then a dot, the kind, a dot and the person.
constexpr std::string_view invitation_name_start = "invite.";
constexpr std::size_t issue_digits = 11, lifetime_digits = 6, random_digits = 5;
constexpr std::string_view invitation_text_start = "covey1";

const char* role_for(invited what) { return what == invited::machine ? "peer" : what == invited::user ? "user" : "deploy"; }

/// Returns the Base64 of a PEM text's first entry.
std::string body_of_pem(const std::string& pem) {
    const std::size_t begin = pem.find('\n', pem.find("-----BEGIN"));
    std::string body = pem.substr(begin, pem.find("-----END", begin) - begin);
    std::erase_if(body, [](char c) { return c == '\n' || c == '\r'; });
    return body;
}

std::string pem_with(const std::string& label, std::string_view body) {
    constexpr std::size_t line_bytes = 64;
    std::string pem = "-----BEGIN " + label + "-----\n";
    for (std::size_t at = 0; at < body.size(); at += line_bytes) pem.append(body.substr(at, line_bytes)).append("\n");
    return pem + "-----END " + label + "-----\n";
}

const issuer& own_issuer() {
    const issuer* const found = find_service<issuer>();
    if (found == nullptr)
        throw_failure(failure_code::conflict, "this daemon cannot issue certificates",
                      "ask the one of `peerd init` or `peerd up --authority-key`");
    return *found;
}

void check_new_holder(const record& stored, const std::string& name, invited what) {
    if (stored.version == 0) return;
    const account known = decode_account(stored.value);
    if (known.is_removed()) return;
    if (what == invited::machine)
        throw_failure(failure_code::conflict, "the name " + name + " is in use", "choose another with --name, or have it removed first");
    if (known.role == role_for(what)) return;
    if (known.role == "peer") throw_failure(failure_code::conflict, name + " is a machine", "choose another name");
    if (known.role == "deploy")
        throw_failure(failure_code::conflict, name + " is an administrator", "add --admin, or remove the account first");
    throw_failure(failure_code::conflict, name + " is a user", "leave out --admin, or remove the account first");
}

/// Returns the request that uses up the invitation, gives its holder an account, and forgets expired invitations.
record_request plan_redemption(record_map known, const std::string& key, const invitation_terms& terms, const credentials& made) {
    constexpr std::size_t max_certificates = 200, max_forgotten = 100;
    const record& stored = known[accounts_prefix + made.name];
    check_new_holder(stored, made.name, terms.what);
    account holder = stored.version != 0 ? decode_account(stored.value) : account();
    if (terms.issued_ms < holder.removed_ms && terms.what != invited::machine)
        throw_failure(failure_code::auth_failed, "this invitation is void, because " + made.name + " was removed after it was made",
                      "ask for a new one");
    if (const record& others = known[std::string(accounts_prefix) + unknown_people]; others.version != 0) {
        const std::int64_t restored_ms = decode_account(others.value).removed_ms;
        if (terms.issued_ms < restored_ms)
            throw_failure(failure_code::auth_failed, "this invitation is void, because the cluster was restored after it was made",
                          "ask for a new one");
        if (stored.version == 0 && terms.what != invited::machine) holder.removed_ms = restored_ms;
    }
    if (holder.added_ms == 0 || holder.is_removed()) holder.added_ms = wall_clock_ms();
    holder.role = role_for(terms.what);
    if (holder.certificates.size() >= max_certificates) holder.certificates.erase(holder.certificates.begin());
    holder.certificates.push_back(certificate_hash(made.certificate));
    record_request request;
    request.writes = {{key, 0, certificate_hash(made.certificate)}, {accounts_prefix + made.name, stored.version, encode_account(holder)}};
    for (const auto& [other, used] : known) {
        if (!other.starts_with(used_invitations_prefix) || request.writes.size() == max_forgotten) continue;
        const auto old = terms_of({link_role::call, other.substr(std::string_view(used_invitations_prefix).size())});
        if (old && old->end_ms() + std::int64_t{max_invitation_s} * 1000 < wall_clock_ms())
            request.writes.push_back({other, used.version, {}});
    }
    return request;
}

}  // namespace

std::optional<invitation_terms> terms_of(const covey::net::certified_name& who) {
    constexpr std::size_t digits = issue_digits + lifetime_digits + random_digits;
    if (who.role != link_role::call || !who.name.starts_with(invitation_name_start)) return std::nullopt;
    const std::string_view rest = std::string_view(who.name).substr(invitation_name_start.size());
    if (rest.size() < digits + 3 || rest[digits] != '.' || rest[digits + 2] != '.') return std::nullopt;
    const auto issued = covey::util::from_hex(rest.substr(0, issue_digits)),
               lifetime = covey::util::from_hex(rest.substr(issue_digits, lifetime_digits));
    if (!issued || !lifetime || std::string_view("mua").find(rest[digits + 1]) == std::string_view::npos) return std::nullopt;
    return invitation_terms{static_cast<invited>(rest[digits + 1]), std::string(rest.substr(digits + 3)),
                            static_cast<std::int64_t>(*issued), static_cast<std::uint32_t>(*lifetime)};
}

std::string invitation::text() const {
    std::string all(invitation_text_start);
    for (const std::string* const each : {&address, &cluster}) all.append(",").append(covey::util::percent_encoded(*each, ".:-_"));
    for (const std::string* const each : {&authority, &certificate, &private_key}) all.append(",").append(body_of_pem(*each));
    return all;
}

invitation invitation::parse(std::string_view text) {
    std::string word(text);
    std::erase_if(word, [](char c) { return c == ' ' || c == '\t' || c == '\n' || c == '\r'; });  // as where a mail has wrapped it
    const std::vector<std::string> parts = covey::detail::images::split(word, ",");
    if (parts.size() != 6 || parts[0] != invitation_text_start)
        throw_failure(failure_code::bad_argument, "this is not a whole invitation", "copy all of the word that begins with covey1");
    return {covey::util::percent_decoded(parts[1]).value_or(""), covey::util::percent_decoded(parts[2]).value_or(""),
            pem_with("CERTIFICATE", parts[3]), pem_with("CERTIFICATE", parts[4]), pem_with("PRIVATE KEY", parts[5])};
}

std::string certificate_hash(const std::string& pem) {
    const std::unique_ptr<BIO, int (*)(BIO*)> text(BIO_new_mem_buf(pem.data(), static_cast<int>(pem.size())), BIO_free);
    const std::unique_ptr<X509, void (*)(X509*)> certificate(PEM_read_bio_X509(text.get(), nullptr, nullptr, nullptr), X509_free);
    std::array<unsigned char, EVP_MAX_MD_SIZE> digest{};
    unsigned size = 0;
    if (certificate == nullptr || X509_digest(certificate.get(), EVP_sha256(), digest.data(), &size) != 1) return {};
    return to_hex(std::as_bytes(std::span(digest.data(), size)));
}

std::string read_small_file(const std::string& path) {
    return covey::detail::images::read_text(path, covey::net::certificate::file_bytes_max);
}

std::string file_in_memory(const std::string& text) {
    return "/proc/self/fd/" + std::to_string(secret_file(text, secret::of_one_child).release());
}

issuer::issuer(setup how) : m_setup(std::move(how)) { load(); }

covey::net::authority issuer::load() const {
    return covey::net::authority::load(m_setup.mesh.certificates.authority, m_setup.authority_key);
}

invitation issuer::invite(invited what, const std::string& person, std::uint32_t lifetime_s) const {
    if (what != invited::machine) check_user_name(person);
    if (lifetime_s == 0 || lifetime_s > max_invitation_s)
        throw_failure(failure_code::bad_argument, "an invitation lasts from a second to 30 days");
    const std::string name = std::string(invitation_name_start) + to_hex(static_cast<std::uint64_t>(wall_clock_ms()), issue_digits) +
                             to_hex(lifetime_s, lifetime_digits) + to_hex(random_id() >> 1, random_digits) + "." + static_cast<char>(what) +
                             "." + (what == invited::machine ? "" : person);
    const covey::net::authority by = load();
    const covey::net::authority::texts made = by.issue({link_role::call, name}, {.until = std::chrono::seconds(lifetime_s + 1)});
    return {m_setup.mesh.address, m_setup.mesh.cluster, read_small_file(m_setup.mesh.certificates.authority), made.certificate,
            made.private_key};
}

credentials issuer::issue(invited what, const std::string& name, std::chrono::hours lifetime) const {
    const auto who = covey::net::parse_certified_name("covey:" + std::string(role_for(what)) + "/" + name);
    if (!who)
        throw_failure(failure_code::bad_argument, "a machine's name has 1 to 64 letters, digits, '.', '_' and '-'",
                      "choose one with --name");
    const covey::net::authority::texts made = load().issue(*who, {.until = lifetime});
    credentials given{name, read_small_file(m_setup.mesh.certificates.authority), made.certificate, made.private_key};
    given.addresses.push_back(m_setup.mesh.address);
    if (what != invited::machine) return given;
    given.cluster_key = read_small_file(m_setup.mesh.key_file);
    if (!m_setup.secrets_key_file.empty()) given.secrets_key = read_small_file(m_setup.secrets_key_file);
    given.storage = m_setup.storage;
    return given;
}

covey::task<std::string> make_invitation(covey::context& ctx, invited what, std::string person, std::uint32_t lifetime_s) {
    auto& records = for_deployer<record_store>(ctx);
    const caller who = caller_of(ctx);
    if (what != invited::machine && what != invited::user && what != invited::administrator)
        throw_failure(failure_code::bad_argument, "unknown kind of invitation");
    std::string text = own_issuer().invite(what, person, lifetime_s).text();
    co_await state_service<account_service>().refresh(true);
    if (what != invited::machine) check_new_holder(co_await records.get(accounts_prefix + person), person, what);
    audit(who, "invite", person, role_for(what));
    co_return text;
}

covey::task<credentials> redeem_invitation(covey::context& ctx, std::string machine) {
    constexpr int max_attempts = 10;
    const auto holder = peer_services().get<covey::detail::certificate_rules>()->name_of(ctx.caller());
    const std::optional<invitation_terms> terms = holder ? terms_of(*holder) : std::nullopt;
    if (!holder || !terms) throw_failure(failure_code::auth_failed, "not allowed: the caller has no invitation");
    if (wall_clock_ms() > terms->end_ms()) throw_failure(failure_code::auth_failed, "this invitation has expired", "ask for a new one");
    if (machine.empty() == (terms->what == invited::machine))
        throw_failure(failure_code::bad_argument, machine.empty() ? "this invitation is for a machine" : "this invitation is for a person",
                      machine.empty() ? "use `peerd join`" : "use `peerd login`");
    auto& records = state_service<record_store>();
    credentials made = own_issuer().issue(terms->what, machine.empty() ? terms->person : machine);
    co_await state_service<account_service>().refresh(true);
    const std::string key = used_invitations_prefix + holder->name;
    record_request reads;
    reads.keys = {accounts_prefix + made.name, std::string(accounts_prefix) + unknown_people};
    reads.prefixes.emplace_back(used_invitations_prefix);
    for (int attempt = 0;; ++attempt) {
        record_result known = co_await records.execute(reads);
        if (known.records.contains(key) && known.records[key].value == certificate_hash(made.certificate)) break;
        if (known.records.contains(key)) throw_failure(failure_code::auth_failed, "this invitation has been used", "ask for a new one");
        if (attempt == max_attempts) throw_failure(failure_code::timed_out, "the record store did not confirm the invitation", "try again");
        co_await records.execute(plan_redemption(std::move(known.records), key, *terms, made));
    }
    audit({made.name, false}, machine.empty() ? "login" : "join", made.name, role_for(terms->what));
    try {
        co_await renew_spare_logins(records);
    } catch (const std::exception&) {
        // The daemon tries again soon.
    }
    co_await refresh_all_accounts(records);
    for (const covey::member& each : records.daemons()) {
        if (each.id() != records.self().id() && !each.label(worker_label) && made.addresses.size() < 8)
            made.addresses.push_back(to_string(each.address()));
    }
    co_return made;
}

}  // namespace peerd

template struct covey::expose<peerd::make_invitation>;
template struct covey::expose<peerd::redeem_invitation>;
