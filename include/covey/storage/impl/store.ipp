#include <covey/call/exception.hpp>
#include <covey/sched/blocking.hpp>
#include <covey/storage/detail/appended_blob.hpp>
#include <covey/storage/detail/blob.hpp>
#include <covey/storage/detail/keys.hpp>
#include <covey/storage/store.hpp>

#include <openssl/crypto.h>

#include <algorithm>
#include <utility>

template struct covey::expose_exception<covey::storage::storage_error>;
template struct covey::expose_exception<covey::storage::corrupt>;
template struct covey::expose_exception<covey::storage::unsupported_version>;

namespace covey::storage {
namespace {

backend& require(const std::shared_ptr<backend>& target) {
    if (target == nullptr) throw error(errc::bad_argument, "empty store handle: get one from storage::store::open()");
    return *target;
}

std::string join(const std::string& location, const std::string& key) { return location + (location.ends_with('/') ? "" : "/") + key; }

using handle = std::shared_ptr<backend>;

backend& checked(const handle& target, const std::string& key) {
    detail::check_key(key, "key");
    return require(target);
}

bool write_value(const handle& target, const std::string& key, bytes_view value, write_mode mode) {
    return checked(target, key).write(key, detail::make_header(value), value, mode);
}

std::optional<bytes> read_value(const handle& target, const std::string& key, bool salvages) {
    std::optional<bytes> stored = checked(target, key).read(key);
    if (!stored) return std::nullopt;
    const std::string name = join(target->location(), key);
    if (detail::is_appended_blob(*stored)) return detail::decode_appended_blob(*stored, name, salvages);
    const bytes_view value = detail::decode_blob(*stored, name);
    stored->erase(stored->begin(), stored->end() - std::ssize(value));
    return stored;
}

bool has_key(const handle& target, const std::string& key) { return checked(target, key).exists(key); }
void remove_key(const handle& target, const std::string& key) { checked(target, key).remove(key); }

std::optional<appender> begin_appendable(const handle& target, const std::string& key, std::size_t prefix_size) {
    if (!checked(target, key).can_append()) return std::nullopt;
    const bytes record = detail::make_record(0, {});
    if (!target->write(key, record, {}, write_mode::if_absent)) return std::nullopt;
    return appender(target, key.substr(0, prefix_size), key.substr(prefix_size), record.size());
}

std::vector<std::string> list_keys(const handle& target, const std::string& start, std::size_t prefix_size) {
    // A prefix is valid if some key can begin with it.
    if (detail::key_fault(start + "x") != nullptr) detail::check_key(start, "prefix");
    std::vector<std::string> keys = require(target).list(start);
    std::erase_if(keys, [&](const std::string& key) { return !key.starts_with(start) || detail::key_fault(key) != nullptr; });
    for (std::string& key : keys) key.erase(0, prefix_size);
    std::sort(keys.begin(), keys.end());
    keys.erase(std::unique(keys.begin(), keys.end()), keys.end());
    return keys;
}

/// The threads of `blocking` can outlive OpenSSL's cleanup at exit, which would leak their state.
struct openssl_thread_guard {
    ~openssl_thread_guard() { OPENSSL_thread_stop(); }
};

/// Calls one of the functions above with `blocking`. The task owns the arguments.
template <class Result, auto Operation, class... Arguments>
task<Result> run(Arguments... arguments) {
    co_return co_await blocking([&] {
        const openssl_thread_guard guard;
        return static_cast<Result>(Operation(arguments...));
    });
}

}  // namespace

task<void> appender::append(bytes_view value) { co_await run(value, std::string()); }

task<bool> appender::append_before(bytes_view value, std::string_view fence) {
    std::string key = m_prefix + std::string(fence);
    detail::check_key(key, "key");
    return run(value, std::move(key));
}

task<bool> appender::run(bytes_view value, std::string fence) {
    if (m_backend == nullptr)
        throw storage_error("cannot append to " + m_prefix + m_key +
                            ": an earlier append has failed or is still running, or the appender was moved");
    const std::shared_ptr<backend> target = std::move(m_backend);
    const bool is_before = co_await blocking([&] {
        const openssl_thread_guard guard;
        const bytes record = detail::make_record(m_size, value);
        const std::size_t first = detail::first_write_size(record);
        target->append(m_prefix + m_key, m_size, bytes_view(record).first(first));
        if (first != record.size()) target->append(m_prefix + m_key, m_size + first, bytes_view(record).subspan(first));
        m_size += record.size();
        return fence.empty() || !target->exists(fence);
    });
    m_backend = target;
    co_return is_before;
}

store::store(std::shared_ptr<backend> custom) : m_backend(std::move(custom)), m_custom(true) {
    if (m_backend == nullptr) throw error(errc::bad_argument, "the backend of a store must not be null");
}

store store::open(std::string_view location) {
    store result;
    result.m_backend = open_backend(location);
    return result;
}

store store::sub(std::string_view prefix) const {
    require(m_backend);
    if (prefix.empty()) return *this;
    if (prefix.ends_with('/')) prefix.remove_suffix(1);
    detail::check_key(prefix, "prefix");
    store result = *this;
    result.m_prefix.append(prefix).append("/");
    return result;
}

std::string store::location() const {
    if (m_backend == nullptr) return {};
    return m_prefix.empty() ? m_backend->location() : join(m_backend->location(), m_prefix.substr(0, m_prefix.size() - 1));
}

task<void> store::put(std::string_view key, bytes_view value) const {
    return run<void, write_value>(m_backend, m_prefix + std::string(key), value, write_mode::replace);
}
task<void> store::put(std::string_view key, bytes&& value) const {
    return run<void, write_value>(m_backend, m_prefix + std::string(key), std::move(value), write_mode::replace);
}
task<bool> store::create(std::string_view key, bytes_view value) const {
    return run<bool, write_value>(m_backend, m_prefix + std::string(key), value, write_mode::if_absent);
}
task<bool> store::create(std::string_view key, bytes&& value) const {
    return run<bool, write_value>(m_backend, m_prefix + std::string(key), std::move(value), write_mode::if_absent);
}
task<std::optional<bytes>> store::get(std::string_view key) const {
    return run<std::optional<bytes>, read_value>(m_backend, m_prefix + std::string(key), false);
}
task<std::optional<bytes>> store::salvage(std::string_view key) const {
    return run<std::optional<bytes>, read_value>(m_backend, m_prefix + std::string(key), true);
}
task<std::optional<appender>> store::create_appendable(std::string_view key) const {
    return run<std::optional<appender>, begin_appendable>(m_backend, m_prefix + std::string(key), m_prefix.size());
}
task<bool> store::exists(std::string_view key) const { return run<bool, has_key>(m_backend, m_prefix + std::string(key)); }
task<std::vector<std::string>> store::list(std::string_view prefix) const {
    return run<std::vector<std::string>, list_keys>(m_backend, m_prefix + std::string(prefix), m_prefix.size());
}
task<void> store::remove(std::string_view key) const { return run<void, remove_key>(m_backend, m_prefix + std::string(key)); }

std::string store::serialized_root() const {
    if (m_custom) throw error(errc::bad_argument, "a store over a custom backend cannot be serialized: construct it on each peer");
    return m_backend == nullptr ? std::string() : m_backend->location();
}

store store::deserialize(const std::string& root, const std::string& prefix) { return root.empty() ? store() : open(root).sub(prefix); }

}  // namespace covey::storage
