#include <covey/actor/names.hpp>
#include <covey/call/remote.hpp>
#include <covey/call/service_host.hpp>
#include <covey/durable/detail/collection.hpp>
#include <covey/durable/detail/collection_server.hpp>
#include <covey/durable/detail/names.hpp>
#include <covey/durable/detail/support.hpp>
#include <covey/durable/error.hpp>
#include <covey/task/claim.hpp>
#include <covey/task/shield.hpp>

#include <algorithm>
#include <atomic>
#include <mutex>
#include <utility>

namespace covey::durable::detail {
namespace {

constexpr const char* schema_key = "schema";
constexpr std::string_view schema_magic = "CVYT";
constexpr const char* names_key = "names";
constexpr std::string_view names_magic = "CVYN";
constexpr int host_attempts = 3;
constexpr int exchange_attempts = 100;
/// How long a cancelled pop waits for its reply. After that, the item reappears when its visibility timeout ends.
constexpr std::chrono::seconds pop_grace{5};

std::uint64_t nanoseconds_of(duration length) { return static_cast<std::uint64_t>(std::max<duration::rep>(length.count(), 0)); }

task<void> check_schema(storage::store store, std::uint64_t schema) {
    byte_buffer expected;
    byte_writer out(expected);
    write_header(out, schema_magic);
    out.number(schema);
    if (co_await store.create(schema_key, expected.view())) co_return;
    const std::optional<storage::bytes> stored = co_await store.get(schema_key);
    byte_reader in(stored ? bytes_view(*stored) : bytes_view());
    try {
        read_header(in, schema_magic, store.location());
        if (in.number<std::uint64_t>() == schema) co_return;
    } catch (const error& e) {
        throw storage::corrupt(store.location() + "/schema is corrupt: " + e.what());
    }
    throw suspended(store.location() + " holds other types: restore the types, or use another name");
}

byte_buffer names_blob(std::string_view names) {
    byte_buffer blob;
    byte_writer out(blob);
    write_header(out, names_magic);
    out.raw(as_bytes_view(names));
    return blob;
}

/// A collection without names takes those of this program.
task<void> check_names(storage::store store, std::string_view names) {
    if (names.empty()) co_return;
    if (co_await store.create(names_key, names_blob(names).view())) co_return;
    const std::optional<storage::bytes> stored = co_await store.get(names_key);
    byte_reader in(stored ? bytes_view(*stored) : bytes_view());
    try {
        read_header(in, names_magic, store.location());
    } catch (const error& e) {
        throw storage::corrupt(store.location() + "/names is corrupt: " + e.what());
    }
    const std::string_view recorded = as_text(in.raw(in.left()));
    const std::string merged = reconcile_names(recorded, names, store.location());
    if (merged != recorded) co_await store.put(names_key, names_blob(merged).view());
}

task<void> check_pushed(task<reply> pending, std::uint64_t capacity) {
    const reply given = co_await std::move(pending);
    if (!given.ok) {
        throw error(errc::overloaded,
                    "the queue is full with " + std::to_string(capacity) + " items: acknowledge some, or raise the capacity");
    }
}

}  // namespace

/// The actor. It keeps nothing that is not in storage, so it needs no replicas.
class collection_host {
public:
    explicit collection_host(const journal_place& place)
        : m_store(place.store), m_server(std::make_unique<collection_server>(io_of(place.store), place.options)) {}

    task<reply> serve(request asked) const {
        if (!m_sees_storage) {
            // On a machine that does not share the directory, the collection would silently begin again.
            if (!co_await m_store.exists(schema_key))
                throw storage::storage_error(m_store.location() + " does not exist on this peer: use storage that all peers share");
            m_sees_storage = true;
        }
        co_return co_await shield(m_server->serve(&asked));  // a request that has begun is carried out
    }
    using runs_beside = methods<&collection_host::serve>;
    static constexpr bool keeps_own_state = true;

private:
    storage::store m_store;
    std::unique_ptr<collection_server> m_server;
    mutable std::atomic<bool> m_sees_storage{false};
};

/// A handle of a named actor belongs to one peer, and a process may have several.
struct collection::connection {
    actor<collection_host> get(peer_id user) {
        const std::lock_guard lock(mutex);
        return user == owner ? host : actor<collection_host>();
    }
    void set(peer_id user, actor<collection_host> found) {
        const std::lock_guard lock(mutex);
        owner = user;
        std::swap(host, found);
    }

    std::mutex mutex;
    peer_id owner;
    actor<collection_host> host;
};

collection::collection() : m_connection(std::make_shared<connection>()) {}

task<collection> collection::open(std::string_view kind, std::string_view name, const open_options& options, std::uint64_t schema,
                                  std::string_view names) {
    return connect(journal_request(options, folder_of(kind, name)), schema, names);
}

task<collection> collection::connect(journal_request wanted, std::uint64_t schema, std::string_view names) {
    collection self;
    self.m_place = co_await resolve_shared(&wanted);
    co_await check_schema(self.m_place.store, schema);
    co_await check_names(self.m_place.store, names);
    task<reply> first = self.call({});  // takes over from the previous writer
    co_await std::move(first);
    co_return self;
}

task<reply> collection::call(request asked) const { return send(*this, std::make_shared<request>(std::move(asked))); }

task<reply> collection::call(request asked, canonicalizer of_keys, canonicalizer of_values) const {
    if (of_keys == nullptr && (of_values == nullptr || !asked.expected)) return call(std::move(asked));
    return send_by_value(*this, std::move(asked), of_keys, of_values);
}

task<reply> collection::send_by_value(collection self, request asked, canonicalizer of_keys, canonicalizer of_values) {
    request lookup{.what = operation::get, .key = asked.key};
    if (std::string key = of_keys != nullptr ? of_keys(asked.key) : asked.key; key != asked.key) {
        // Earlier versions stored a key as it was encoded.
        const reply as_encoded = co_await self.call(lookup);
        if (!as_encoded.ok) asked.key = lookup.key = std::move(key);
    }
    for (int attempt = 0; attempt < exchange_attempts; ++attempt) {
        reply given = co_await self.call(asked);
        if (given.ok || !asked.expected || of_values == nullptr) co_return given;
        reply stored = co_await self.call(lookup);
        if (!stored.ok || of_values(stored.values.at(0)) != of_values(*asked.expected)) co_return given;
        asked.expected = std::move(stored.values[0]);
    }
    throw error(errc::overloaded, "cannot replace a value in " + self.m_place.store.location() + ": others keep rewriting it; try again");
}

task<reply> collection::send(collection self, std::shared_ptr<request> asked) {
    if (!self.m_place.store) throw error(errc::bad_argument, "empty handle: get one from the open() function of the dictionary or queue");
    if (needs_id(asked->what)) asked->id = random_bytes(12);
    const task_context& context = co_await get_context();
    // The host's method is const, so that requests run concurrently.
    if (!only_reads(asked->what) && covey::detail::is_guarded(context)) co_await covey::detail::permit_effect();
    const peer_id here = service_host::of(context).calls().self();
    for (int attempt = 1;; ++attempt) {
        try {
            actor<collection_host> host = self.m_connection->get(here);
            if (!host) {
                const std::string identity = sortable(self.m_place.options.token) + self.m_place.store.location();
                const std::string name = "covey.durable." + util::to_hex(sha256(as_bytes_view(identity)).substr(0, 16));
                host = co_await get_or_spawn<collection_host>(actor_options{.target = here, .name = name, .restarts = 10}, self.m_place);
                self.m_connection->set(here, host);
            }
            co_return co_await host.call<&collection_host::serve>(*asked);
        } catch (const error& e) {
            if (e.code() != errc::actor_lost || attempt == host_attempts) throw;
            self.m_connection->set({}, {});
        }
    }
}

task<void> reply_ignored(task<reply> pending) { co_await std::move(pending); }

task<bool> reply_ok(task<reply> pending) { co_return (co_await std::move(pending)).ok; }

task<std::uint64_t> reply_number(task<reply> pending) { co_return (co_await std::move(pending)).number; }

task<void> push_to(const collection& queue, std::string value, std::uint64_t capacity) {
    return check_pushed(queue.call({.what = operation::push, .value = std::move(value), .number = capacity}), capacity);
}

task<reply> pop_from(collection queue, duration hidden_for, bool waits) {
    if (hidden_for <= duration::zero()) throw error(errc::bad_argument, "the visibility timeout of an item must be positive");
    const request pop{.what = operation::pop, .nanoseconds = nanoseconds_of(hidden_for)}, wait{.what = operation::wait};
    for (;;) {
        // A pop that has begun hides an item, so its reply must reach the caller.
        co_await claim_result();
        reply given = co_await shield(queue.call(pop), pop_grace);
        if (given.ok || !waits) co_return given;
        co_await withdraw_claim();
        co_await queue.call(wait);
    }
}

task<bool> postpone_in(const collection& queue, std::uint64_t id, std::uint64_t delivery, duration hidden_for) {
    return reply_ok(
        queue.call({.what = operation::postpone, .number = id, .delivery = delivery, .nanoseconds = nanoseconds_of(hidden_for)}));
}

}  // namespace covey::durable::detail
