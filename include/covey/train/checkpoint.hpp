// Checkpoints: named values that the ranks of a team store together.
#pragma once

#include <covey/storage/store.hpp>
#include <covey/task/task.hpp>
#include <covey/wire/codec.hpp>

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
}  // namespace detail

/// One rank's values for `session::save`. They are serialized when they are added, so training can continue while they are written.
class checkpoint {
public:
    /// `score` ranks the checkpoint for `retention::best`.
    explicit checkpoint(std::uint64_t step, std::optional<double> score = {}) noexcept : m_step(step), m_score(score) {}

    /// Adds a value that every rank adds, in the same order. Only one rank writes it. Throws errc::bad_argument for a repeated name.
    template <wire::serializable T>
    void put(std::string_view name, const T& value) {
        add(name, encode(value), true);
    }
    /// Adds a value that only this rank has. No other rank may use the name.
    template <wire::serializable T>
    void put_shard(std::string_view name, const T& value) {
        add(name, encode(value), false);
    }

private:
    friend class detail::checkpoint_writer;
    struct entry {
        std::string name;
        byte_buffer bytes;
    };

    template <class T>
    static byte_buffer encode(const T& value) {
        byte_buffer bytes;
        wire::encode(bytes, value);
        return bytes;
    }
    void add(std::string_view name, byte_buffer bytes, bool is_common);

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

    /// Reads a value. Throws errc::bad_argument if it is missing or does not decode as a T, and storage::corrupt.
    template <wire::serializable T>
    task<T> get(std::string_view name) const {
        return decode<T>(read(*this, std::string(name)), std::string(name));
    }

private:
    detail::checkpoint_reader& reader() const;
    static task<std::vector<std::byte>> read(saved_checkpoint self, std::string name);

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

/// Which checkpoints are kept. One is removed when neither rule covers it and a newer one is complete. With `best` or `maximize`, each
/// checkpoint stores how it is ranked, and a later run that ranks the other way leaves the best of them.
struct retention {
    std::uint32_t last = 2;  ///< how many of the newest; at least 1
    std::uint32_t best = 0;  ///< how many with the best scores; a missing score or NaN is never among them
    bool maximize = false;   ///< whether a higher score is better
};

/// Returns the complete checkpoints in a store, newest first. Omits those whose manifest is damaged.
task<std::vector<saved_checkpoint>> list_checkpoints(storage::store from);
/// Returns the checkpoint with the best score, as the `retention` of its run ranks them. It is empty if none has a score. If the
/// checkpoints do not store a ranking, it takes the lowest and warns. `maximize` overrides that, with a warning if the run kept its
/// checkpoints the other way.
task<saved_checkpoint> best_checkpoint(storage::store from, std::optional<bool> maximize = std::nullopt);

}  // namespace covey::train
