#include <peerd/storage/user_storage.hpp>

#include <peerd/common/disk_space.hpp>
#include <peerd/common/failure.hpp>
#include <peerd/jobs/job_service.hpp>
#include <peerd/jobs/shares.hpp>
#include <peerd/launch/process.hpp>

#include <covey/durable/detail/folder.hpp>
#include <covey/durable/detail/volume_store.hpp>
#include <covey/storage/backend.hpp>
#include <covey/storage/detail/keys.hpp>
#include <covey/util/files.hpp>

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <cstdio>
#include <filesystem>

namespace peerd {

namespace {

namespace stored = covey::durable::detail;

/// A name that listings leave out. An entry has it until it has its owner, so a job never meets one that it cannot use.
class temporary_entry {
public:
    /// `removal`: the flags of unlinkat.
    temporary_entry(int parent, int removal) : m_parent(parent), m_removal(removal) {}
    temporary_entry(const temporary_entry&) = delete;
    temporary_entry& operator=(const temporary_entry&) = delete;
    ~temporary_entry() {
        const int code = errno;
        unlinkat(m_parent, name(), m_removal);
        errno = code;
    }

    const char* name() const noexcept { return m_name.c_str(); }

private:
    const int m_parent, m_removal;
    const std::string m_name = std::string(covey::storage::detail::temporary_prefix) + covey::storage::detail::random_token();
};

// These fail with errno set.

covey::util::descriptor open_subfolder(int parent, const char* name) {
    return covey::util::descriptor(openat(parent, name, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC));
}

bool give_to_owner(int file, const struct stat& top) { return top.st_uid == geteuid() || fchown(file, top.st_uid, top.st_gid) == 0; }

covey::util::descriptor find_or_make_subfolder(int parent, const std::string& name, const struct stat& top) {
    covey::util::descriptor found = open_subfolder(parent, name.c_str());
    if (found || errno != ENOENT) return found;
    const temporary_entry entry(parent, AT_REMOVEDIR);
    if (mkdirat(parent, entry.name(), 0700) != 0) return covey::util::descriptor();
    const covey::util::descriptor made = open_subfolder(parent, entry.name());
    if (!made || !give_to_owner(made.get(), top)) return covey::util::descriptor();
    if (renameat(parent, entry.name(), parent, name.c_str()) != 0 && errno != ENOTEMPTY && errno != EEXIST)
        return covey::util::descriptor();
    return covey::util::sync_file(parent) ? open_subfolder(parent, name.c_str()) : covey::util::descriptor();
}

/// Returns nothing for a failure.
std::optional<bool> try_write(int folder, const std::string& key, covey::bytes_view head, covey::bytes_view body, bool replaces) {
    struct stat top{}, status{};
    covey::util::descriptor parent = open_subfolder(folder, ".");
    if (!parent || fstat(parent.get(), &top) != 0) return std::nullopt;
    std::size_t begin = 0;
    for (std::size_t end = key.find('/'); end != std::string::npos; end = key.find('/', begin)) {
        parent = find_or_make_subfolder(parent.get(), key.substr(begin, end - begin), top);
        if (!parent || fstat(parent.get(), &status) != 0) return std::nullopt;
        if (status.st_uid != top.st_uid) {
            errno = EACCES;
            return std::nullopt;
        }
        begin = end + 1;
    }
    const std::string name = key.substr(begin);
    const temporary_entry entry(parent.get(), 0);
    const covey::util::descriptor file(openat(parent.get(), entry.name(), O_WRONLY | O_CREAT | O_EXCL | O_NOFOLLOW | O_CLOEXEC, 0600));
    if (!file || !give_to_owner(file.get(), top)) return std::nullopt;
    if (!covey::util::write_all(file.get(), head) || !covey::util::write_all(file.get(), body)) return std::nullopt;
    if (!covey::util::sync_file(file.get())) return std::nullopt;
    const bool is_written = replaces ? renameat(parent.get(), entry.name(), parent.get(), name.c_str()) == 0
                                     : linkat(parent.get(), entry.name(), parent.get(), name.c_str(), 0) == 0;
    if ((!is_written && (replaces || errno != EEXIST)) || !covey::util::sync_file(parent.get())) return std::nullopt;
    return is_written;
}

/// As backend::write for a valid key, but it follows no links, and what it creates belongs to the owner of `folder`. Blocks.
bool write_untrusted(int folder, const std::string& key, covey::bytes_view head, covey::bytes_view body, covey::storage::write_mode mode) {
    constexpr int max_attempts = 20;  // replicas remove empty folders
    for (int attempt = 1;; ++attempt) {
        const std::optional<bool> is_written = try_write(folder, key, head, body, mode == covey::storage::write_mode::replace);
        if (is_written.has_value()) return *is_written;
        if ((errno != ENOENT && errno != ESTALE) || attempt == max_attempts) covey::durable::detail::throw_file_error("write", key);
    }
}

/// A folder in which a job may have put links, pipes and huge files.
class untrusted_folder final : public covey::storage::backend {
public:
    /// With an `owner`, the files of others count as absent.
    explicit untrusted_folder(std::string path, off_t max_bytes = off_t{1} << 30, std::optional<uid_t> owner = std::nullopt)
        : m_path(std::move(path)),
          m_folder(open(m_path.c_str(), O_PATH | O_DIRECTORY | O_CLOEXEC)),
          m_max_bytes(max_bytes),
          m_owner(owner) {}

    bool write(const std::string& key, covey::bytes_view head, covey::bytes_view body, covey::storage::write_mode mode) override {
        const space_claim claim("a user's record", m_path, head.size() + body.size());
        return write_untrusted(m_folder.get(), key, head, body, mode);
    }
    std::optional<covey::storage::bytes> read(const std::string& key) override {
        struct stat info{};
        const descriptor file = open_file(key, info);
        if (!file) return std::nullopt;
        if (info.st_size > m_max_bytes)
            throw_failure(failure_code::overloaded,
                          "cannot read " + key + ": it has more than " + std::to_string(m_max_bytes >> 20) + " MiB");
        covey::storage::bytes value(static_cast<std::size_t>(info.st_size));
        if (covey::util::read_all(file.get(), value) != info.st_size) throw std::runtime_error("cannot read " + key);
        return value;
    }
    bool exists(const std::string& key) override {
        struct stat info{};
        return static_cast<bool>(open_file(key, info));
    }
    std::vector<std::string> list(const std::string& prefix) override {
        std::vector<std::string> keys;
        if (!m_folder) return keys;
        const auto may_match = [&prefix](const std::string& path) { return path.starts_with(prefix) || prefix.starts_with(path + "/"); };
        for (const auto& [path, file] : stored::list_folder(m_folder.get(), may_match).files) {
            if (file.entry.kind == stored::entry_kind::file && path.starts_with(prefix) &&
                covey::storage::detail::key_fault(path) == nullptr)
                keys.push_back(path);
        }
        return keys;
    }
    void remove(const std::string& key) override {
        const descriptor parent = stored::open_parent(m_folder.get(), key);
        if (parent && unlinkat(parent.get(), stored::name_in_parent(key), 0) != 0 && errno != ENOENT)
            stored::throw_file_error("remove", key);
    }
    std::string location() const override { return m_path; }

private:
    descriptor open_file(const std::string& key, struct stat& info) const {
        descriptor file = stored::open_below(m_folder.get(), key, O_RDONLY | O_NONBLOCK);
        const bool is_regular = file && fstat(file.get(), &info) == 0 && S_ISREG(info.st_mode);
        return is_regular && m_owner.value_or(info.st_uid) == info.st_uid ? std::move(file) : descriptor();
    }

    const std::string m_path;
    const descriptor m_folder;
    const off_t m_max_bytes;
    const std::optional<uid_t> m_owner;
};

}  // namespace

storage_key split_storage_key(const std::string& key) {
    if (!key.starts_with("volumes/") && !key.starts_with("jobs/"))
        throw_failure(failure_code::bad_argument, "a daemon serves only volumes and journals");
    const std::size_t begin = key.find('/') + 1, end = std::min(key.find('/', begin), key.size());
    return {key.starts_with("volumes/"), key.substr(begin, end - begin), key.substr(end)};
}

covey::task<std::vector<std::string>> check_storage_rights(caller who, storage_key key, remote_storage::operation what) {
    using enum remote_storage::operation;
    auto& records = state_service<record_store>();
    std::vector<std::string> shared;
    if (key.is_volume && what == folders && key.name == with_owner(who.name, ""))
        shared = co_await shared_with(records, who.name, shared_kind::volume);
    if (who.owns(key.name)) co_return shared;
    const bool deletes = what == remove || key.rest == "/" + std::string(stored::deleting_key);
    const bool writes = what == put || what == create || what == remove;
    // Without a slash, a prefix also matches other names.
    if (!key.is_volume || key.rest.empty() || (writes && deletes)) who.own(who.shown(key.name));
    co_await require_access(records, who.name, shared_kind::volume, key.name, writes ? share_access::write : share_access::read);
    co_return shared;
}

remote_storage::reply apply_to_user_journals(own_storage& storage, remote_storage::operation what, const storage_key& key,
                                             const std::string& given_folder) {
    using enum remote_storage::operation;
    if (what == put || what == create) throw_failure(failure_code::auth_failed, "not allowed: only its jobs write a user's journals");
    const std::string user = owner_in(key.name), folder = "jobs/" + without_owner(key.name);
    check_user_name(user);
    std::shared_ptr<covey::storage::backend> from = storage.backend();
    std::string top = "users/" + user + "/";
    if (storage.is_directory()) from = std::make_shared<untrusted_folder>(storage.location() + "/" + std::exchange(top, {}));
    covey::storage::detail::check_key(top + folder + key.rest + (what == list || what == folders ? "x" : ""), "key");
    remote_storage::reply result = apply_to_storage(*from, what, top + folder + key.rest, {});
    for (std::string& each : result.keys) {
        if (what == list) each.replace(0, top.size() + folder.size(), given_folder);
    }
    return result;
}

std::shared_ptr<covey::storage::backend> open_user_folder(const own_storage& storage, const std::string& user, std::size_t max_bytes) {
    check_user_name(user);
    const std::string path = storage.location() + "/users/" + user;
    struct stat info{};
    if (!storage.exists() || !storage.is_directory() || ::stat(path.c_str(), &info) != 0) return nullptr;
    return std::make_shared<untrusted_folder>(path, static_cast<off_t>(max_bytes), std::optional<uid_t>(info.st_uid));
}

std::string make_user_storage(const own_storage& storage, const std::string& user, std::uint32_t other_user) {
    if (!storage.exists()) return no_storage;
    std::string location = storage.location() + "/users/" + user;
    if (!storage.is_directory()) return location;
    if (std::filesystem::create_directories(location)) chmod(location.c_str(), S_IRWXU);
    if (other_user != 0 && chown(location.c_str(), other_user, other_user) != 0)
        throw host_fault("cannot change the owner of " + location + "; where root may not do that, run the daemon as another user");
    return location;
}

}  // namespace peerd
