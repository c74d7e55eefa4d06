// Checkpoints: named values that the ranks of a team store together.
#pragma once

#include <covey/storage/field_names.hpp>
#include <covey/storage/store.hpp>
#include <covey/task/task.hpp>
#include <covey/wire/codec.hpp>
#include <covey/wire/schema.hpp>

#include <cstdint>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

namespace covey::train {

namespace detail {
class checkpoint_reader;
class checkpoint_writer;
[[noreturn]] void throw_wrong_type(const std::string& name, const error& cause);

/// The type of a value. Part of the stored format.
struct stored_type {
    std::uint64_t schema = 0;
    std::string name;    ///< mangled
    std::string fields;  ///< see storage::field_names
};

template <class T>
const stored_type* type_of() {
    static const stored_type type{wire::type_schema<T>(), typeid(T).name(), std::string(storage::field_names<T>())};
    return &type;
}
}  // namespace detail

/// One rank's values for `session::save`. They are serialized when they are added, so training can continue while they are written.
class checkpoint {
public:
    /// `score` ranks the checkpoint, and the best one is kept; see `retention`.
    explicit checkpoint(std::uint64_t step, std::optional<double> score = {}) noexcept : m_step(step), m_score(score) {}

    /// Adds a value that every rank adds, in the same order. Only one rank writes it. Throws errc::bad_argument for a repeated name.
    template <wire::serializable T>
    void put(std::string_view name, const T& value) {
        add(name, encode(value), detail::type_of<T>(), true);
    }
    /// Adds a value that only this rank has. No other rank may use the name.
    template <wire::serializable T>
    void put_shard(std::string_view name, const T& value) {
        add(name, encode(value), detail::type_of<T>(), false);
    }

private:
    friend class detail::checkpoint_writer;
    struct entry {
        std::string name;
        byte_buffer bytes;
        const detail::stored_type* type = nullptr;
    };

    template <class T>
    static byte_buffer encode(const T& value) {
        byte_buffer bytes;
        wire::encode(bytes, value);
        return bytes;
    }
    void add(std::string_view name, byte_buffer bytes, const detail::stored_type* type, bool is_common);

    std::uint64_t m_step;
    std::optional<double> m_score;
    std::vector<entry> m_common, m_shards;
    std::set<std::string> m_names;
};

/// A complete checkpoint in a store. Any peer can read any of its values, whichever rank wrote them. Thread-safe and cheap to copy.
class saved_checkpoint {
public:
    /// No checkpoint.
    saved_checkpoint() = default;
    /// For the library.
    explicit saved_checkpoint(std::shared_ptr<detail::checkpoint_reader> reader) noexcept : m_reader(std::move(reader)) {}

    /// Returns whether there is a checkpoint. If not, the other methods throw errc::bad_argument.
    explicit operator bool() const noexcept { return m_reader != nullptr; }
    /// Return what the checkpoint was constructed with. @{
    std::uint64_t step() const;
    std::optional<double> score() const;
    /// @}
    /// Returns its folder in the store.
    const std::string& name() const;
    /// Returns the names of its values, sorted.
    std::vector<std::string> names() const;
    /// Returns whether it has a value with this name.
    bool contains(std::string_view name) const;

    /// Reads a value. Throws errc::bad_argument if it is missing, was saved as another type or a field has moved, and storage::corrupt.
    template <wire::serializable T>
    task<T> get(std::string_view name) const {
        return decode<T>(read(*this, std::string(name), detail::type_of<T>()), std::string(name));
    }
    /// Reads a value of a type that is serialized as a T is, such as one that has been renamed since. Nothing checks that.
    template <wire::serializable T>
    task<T> get_unchecked(std::string_view name) const {
        return decode<T>(read(*this, std::string(name), nullptr), std::string(name));
    }

private:
    detail::checkpoint_reader& reader() const;
    static task<std::vector<std::byte>> read(saved_checkpoint self, std::string name, const detail::stored_type* type);

    template <class T>
    static task<T> decode(task<std::vector<std::byte>> reading, std::string name) {
        const std::vector<std::byte> bytes = co_await std::move(reading);
        try {
            co_return wire::decode<T>(bytes);
        } catch (const error& cause) {
            detail::throw_wrong_type(name, cause);
        }
    }

    std::shared_ptr<detail::checkpoint_reader> m_reader;
};

/// Which checkpoints are kept. One is removed when no rule covers it and a newer one is complete. `best` or `maximize` gives scores a
/// direction, which each checkpoint stores. Without one, both the lowest and the highest score are kept. So are the best of earlier runs
/// that ranked them otherwise.
struct retention {
    std::uint32_t last = 2;  ///< how many of the newest; at least 1
    std::uint32_t best = 0;  ///< how many with the lowest scores, or with `maximize` the highest; NaN is never among them
    bool maximize = false;   ///< whether a higher score is better; at least one is then kept
};

/// Returns the complete checkpoints in a store, newest first. Omits those whose manifest is damaged.
task<std::vector<saved_checkpoint>> list_checkpoints(storage::store from);
/// Returns the checkpoint with the best score, as the `retention` of its run ranks them. It is empty if none has a score.
/// `maximize` gives the direction where the run has not. Throws errc::bad_argument if there is none, or if the run has kept its
/// checkpoints the other way.
task<saved_checkpoint> best_checkpoint(storage::store from, std::optional<bool> maximize = std::nullopt);

}  // namespace covey::train
