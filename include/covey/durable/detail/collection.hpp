// The untyped handle of a dictionary or a queue.
#pragma once

#include <covey/durable/detail/canonical.hpp>
#include <covey/durable/detail/operations.hpp>
#include <covey/durable/detail/shared_storage.hpp>
#include <covey/task/task.hpp>

#include <cstdint>
#include <memory>
#include <string>
#include <string_view>

namespace covey::durable::detail {

/// Sends requests to the named actor that owns the journal, and starts that actor if there is none. Thread-safe.
class collection {
public:
    collection();

    /// Throws `suspended` if the collection was created with another schema, or one of its `names` has moved.
    static task<collection> open(std::string_view kind, std::string_view name, const open_options& options, std::uint64_t schema,
                                 std::string_view names);
    task<reply> call(request asked) const;
    /// The same for a request with a key. It compares keys and expected values in their canonical encodings, where they have one.
    task<reply> call(request asked, canonicalizer of_keys, canonicalizer of_values) const;

    template <class Archive>
    void serialize(Archive& archive) {
        archive(m_place);
    }

private:
    struct connection;
    static task<collection> connect(journal_request wanted, std::uint64_t schema, std::string_view names);
    static task<reply> send(collection self, std::shared_ptr<request> asked);
    static task<reply> send_by_value(collection self, request asked, canonicalizer of_keys, canonicalizer of_values);

    journal_place m_place;
    std::shared_ptr<connection> m_connection;
};

/// Awaits a reply, and returns one member of it. @{
task<void> reply_ignored(task<reply> pending);
task<bool> reply_ok(task<reply> pending);
task<std::uint64_t> reply_number(task<reply> pending);
/// @}

/// Throws errc::overloaded if the queue is full.
task<void> push_to(const collection& queue, std::string value, std::uint64_t capacity);
/// If `waits`, returns only with an item.
task<reply> pop_from(collection queue, duration hidden_for, bool waits);
task<bool> postpone_in(const collection& queue, std::uint64_t id, std::uint64_t delivery, duration hidden_for);

}  // namespace covey::durable::detail
