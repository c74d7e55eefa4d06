// The memory in which sharded parameters are whole while a pass uses them.
#pragma once

#include <covey/libtorch/detail/piece_buckets.hpp>

#include <cstdint>

namespace covey::libtorch::detail {

inline constexpr const char* used_outside =
    "shard_parameters: a parameter was used outside with_parameters, or a tensor that depends on it was not returned from there";

/// Each parameter keeps one storage, of which autograd's graph saves views. It is locked between uses, so that a stray view throws. That
/// of a large parameter is also emptied. No group gets such a storage, because after a failure the group may have to keep its memory.
class gathered_parameters {
public:
    /// The parameter must be sharded. It gets the next index.
    void add(const at::Tensor& parameter, bool is_small);

    bool is_small(std::size_t index) const { return m_entries[index].is_small; }
    /// Returns the parameter as it is between uses.
    const at::Tensor& sharded(std::size_t index) const { return m_entries[index].sharded; }
    /// Returns this rank's piece.
    const at::Tensor& mine(std::size_t index) const { return m_entries[index].mine; }
    /// Returns a number that grows with every change to a piece.
    std::int64_t version() const;

    /// Returns those of `wanted` that are not filled, and all small parameters that are not.
    index_list missing(const index_list& wanted) const;
    /// Copies the gathered rows of a bucket into the storages of its parameters.
    void fill(const index_list& bucket, const at::Tensor& rows);
    /// Makes filled parameters whole.
    void unlock(const index_list& indices) const;
    /// Makes them sharded again. They stay filled.
    void lock(const index_list& indices) const;
    /// Copies what has been changed in place from whole parameters to this rank's pieces.
    void keep_changes(const index_list& indices) const;
    /// Empties the large parameters, except for `kept`.
    void free_large(const index_list& kept = {});
    /// Empties the large parameters, and marks the small ones as not filled.
    void forget();

private:
    struct entry {
        at::Tensor parameter, sharded, mine;
        at::Tensor rows, whole;  // share the storage
        bool is_small = false;
    };

    static void set_memory(const entry& large, bool is_allocated);

    std::vector<entry> m_entries;
    index_list m_small, m_filled_large;
    bool m_has_small = false;
};

}  // namespace covey::libtorch::detail
