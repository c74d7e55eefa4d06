// The columns of the classes that return record batches. Python takes the types from the values, so they vary between batches.
#pragma once

#include <covey/data/detail/arrow_fwd.hpp>

#include <cstdint>
#include <map>
#include <mutex>
#include <string>
#include <string_view>
#include <vector>

namespace covey::data::detail {

inline constexpr std::string_view declare_columns = "return the same types for every batch, or give a Python class an `output_schema`";

/// Converts batches with rows to the same columns, and returns what they show as a saved schema, in which a column without any value is
/// nullable. Throws data_error if there are no such columns.
std::string unify_batches(std::vector<batch>& all);
/// Adds the missing columns, and converts the others. Throws data_error if that would change a value.
batch with_columns(const batch& rows, const schema_ptr& wanted);

/// What the pools of a plan have shown, by their ids, in all starts of a run. No I/O. Thread-safe.
class model_columns {
public:
    using by_pool = std::map<std::uint32_t, std::string>;

    /// Takes results of `unify_batches`. Returns the saved schema that holds them and all earlier ones, or nothing if there is none.
    std::string add(std::uint32_t pool, const std::vector<std::string>& shown);
    /// Notes the columns of a result without rows, whose types mean little. @{
    void add_empty(std::uint32_t pool, const std::string& schema);
    std::string of_empty(std::uint32_t pool) const;
    bool has_empty() const;
    /// @}

    /// Returns what `add` has returned last.
    by_pool in_use() const;
    /// Takes that result of an earlier run whose rows are kept. It stays in use for as long as the new rows fit it.
    void prefer(const by_pool& earlier);
    /// Returns true if a column that is in use, or a part of one, has no type yet.
    bool has_untyped() const;

    /// Describes the first change to the columns in use since `forget_change`. Empty if there is none.
    std::string change() const;
    void forget_change();

private:
    struct state {
        schema_ptr shown;
        schema_ptr preferred;
        schema_ptr in_use;
        std::string of_empty;
    };

    mutable std::mutex m_mutex;  // guards the members below
    std::map<std::uint32_t, state> m_pools;
    std::string m_change;
};

}  // namespace covey::data::detail
