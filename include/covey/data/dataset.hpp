// dataset<T>: a lazy plan that produces an ordered sequence of rows.
#pragma once

#include <covey/call/resumable.hpp>
#include <covey/data/detail/actions.hpp>
#include <covey/data/detail/functions.hpp>
#include <covey/data/expression.hpp>
#include <covey/data/options.hpp>
#include <covey/data/shard.hpp>
#include <covey/wire/demangle.hpp>

#include <concepts>
#include <cstdint>
#include <iterator>
#include <limits>
#include <optional>
#include <string>
#include <string_view>
#include <typeinfo>
#include <utility>
#include <vector>

namespace covey::data {

template <row_or_batch T>
class grouped_rows;

/// Describes rows and how to compute them. Nothing runs until an operation that returns a task or stream is awaited on a peer, and each
/// such operation runs the plan again. Immutable, cheap to copy and thread-safe; not serializable.
///
/// Functions are lambdas, with the captures that `remote` allows, or `covey::fn<f>`. Further arguments are sent along and passed after
/// the row. Functions run on any peer, possibly several times for the same input. The result has each input's rows from one of those calls.
template <row_or_batch T = batch>
class dataset {
    template <class F, class... Args>
    using bound = detail::bound_function<std::decay_t<F>, detail::stored<const Args&>...>;

public:
    /// For the library.
    explicit dataset(detail::plan what) noexcept : m_plan(std::move(what)) {}

    /// Keeps the rows for which the condition is true. Parquet row groups and Hive partitions that cannot match are not read.
    dataset filter(const expression& condition) const { return then<T>(detail::filter_step{condition}); }
    /// Keeps the rows for which `f(row, args...)` is true.
    template <class F, class... Args>
        requires row<T> && detail::function_of<F, T, const Args&...>
    dataset filter(const F& f, const Args&... args) const {
        using adapter = detail::row_filter<T, bound<F, Args...>>;
        return then<T>(
            detail::function_step_of<adapter, T>(bound<F, Args...>::pack(f, args...), bound<F, Args...>::code_of(f, args...), true),
            "filter");
    }

    /// Replaces each row with `f(row, args...)`.
    template <class F, class... Args>
        requires row<T> && detail::function_of<F, T, const Args&...>
    auto map(const F& f, const Args&... args) const {
        using output = detail::result_of<F, T, const Args&...>;
        using adapter = detail::row_mapper<T, output, false, bound<F, Args...>>;
        return then<output>(
            detail::function_step_of<adapter, T, output>(bound<F, Args...>::pack(f, args...), bound<F, Args...>::code_of(f, args...)),
            "map");
    }

    /// Replaces each row with the elements of the range `f(row, args...)`.
    template <class F, class... Args>
        requires row<T> && detail::function_of<F, T, const Args&...>
    auto flat_map(const F& f, const Args&... args) const {
        using output = detail::element<detail::result_of<F, T, const Args&...>>;
        using adapter = detail::row_mapper<T, output, true, bound<F, Args...>>;
        return then<output>(
            detail::function_step_of<adapter, T, output>(bound<F, Args...>::pack(f, args...), bound<F, Args...>::code_of(f, args...)),
            "flat_map");
    }

    /// Calls `f(rows, args...)` with a `std::span<const T>`, or a record batch if T is `batch`. It returns a vector or a record batch, of
    /// any length. If it returns batches, an empty partition calls it once without rows. @{
    template <class F, class... Args>
        requires detail::function_of<F, detail::batch_input<T>, const Args&...>
    auto map_batches(batch_options options, const F& f, const Args&... args) const {
        using output = detail::element<detail::result_of<F, detail::batch_input<T>, const Args&...>>;
        using adapter = detail::batch_mapper<T, output, bound<F, Args...>>;
        detail::check_function_options(options);
        const std::pair<packed, std::int64_t> state(bound<F, Args...>::pack(f, args...), options.batch_size);
        return then<output>(detail::function_step_of<adapter, T, output>(packed::from(state), bound<F, Args...>::code_of(f, args...)),
                            "map_batches");
    }
    template <class F, class... Args>
        requires detail::function_of<F, detail::batch_input<T>, const Args&...>
    auto map_batches(const F& f, const Args&... args) const {
        return map_batches(batch_options{}, f, args...);
    }
    /// @}

    /// Runs a method on a pool of instances, each constructed from `args`. The class is written as for `serve::deploy`: the method takes
    /// a `std::span<const X>` or a record batch, perhaps after a `covey::context&`, and may be a coroutine. `on_start` and `on_stop` are
    /// called. Given a class, it runs the one method in `batched`, or else the call operator. @{
    template <auto Method, class... Args>
        requires std::is_member_function_pointer_v<decltype(Method)>
    auto map_batches(batch_options options = {}, const Args&... args) const {
        return on_pool<typename detail::shape<Method>::object, Method>(options, args...);
    }
    template <class Class, class... Args>
        requires std::constructible_from<Class, detail::stored<const Args&>...>
    auto map_batches(batch_options options = {}, const Args&... args) const {
        return on_pool<Class, detail::batch_method<Class>()>(options, args...);
    }
    /// @}

    /// Makes the `map`, `flat_map`, `filter` or `map_batches` just before it leave out the rows for which its function throws, and list
    /// them as `bad_input::skip` does. A batch that fails is run again one row at a time.
    dataset skip_errors() const { return dataset(detail::skipping_errors(m_plan, std::nullopt)); }
    /// The same, but the run fails once this function has thrown for more than `max_rows` rows, which is at most 100,000.
    dataset skip_errors(std::int64_t max_rows) const { return dataset(detail::skipping_errors(m_plan, max_rows)); }
    /// Makes the function or class just before it run again for the row or batch for which it has thrown, up to `retries` times. The pause
    /// before each retry doubles, up to 30 seconds, and holds a function's worker. Only the last exception fails the run, or goes to
    /// `skip_errors`.
    dataset retry_errors(int retries, time_span first_pause = std::chrono::milliseconds(100)) const {
        return dataset(detail::retrying_errors(m_plan, retries, duration(first_pause)));
    }

    /// Keeps these columns, in this order. @{
    dataset<> select(std::vector<std::string> columns) const { return then<batch>(detail::select_step{std::move(columns)}); }
    template <detail::name_like... Names>
    dataset<> select(const Names&... columns) const {
        return select(std::vector<std::string>{std::string(columns)...});
    }
    /// @}
    /// Adds a column, or replaces the one of that name.
    dataset<> with_column(std::string_view name, const expression& value) const {
        return then<batch>(detail::column_step{std::string(name), value});
    }
    /// Removes these columns. @{
    dataset<> drop(std::vector<std::string> columns) const { return then<batch>(detail::drop_step{std::move(columns)}); }
    template <detail::name_like... Names>
    dataset<> drop(const Names&... columns) const {
        return drop(std::vector<std::string>{std::string(columns)...});
    }
    /// @}
    /// Gives a column a name that no other has.
    dataset<> rename(std::string_view from, std::string_view to) const {
        return then<batch>(detail::rename_step{std::string(from), std::string(to)});
    }
    /// Replaces each row with one for each element of a list, or each entry of a map, which takes that column's place. A null or empty
    /// list gives no row. A struct counts as a map of its members that are not null.
    dataset<> explode(std::string_view column) const { return then<batch>(detail::explode_step{std::string(column)}); }
    /// Reads the rows as another type, matching columns to fields by name; see `to_rows`.
    template <row_or_batch U>
    dataset<U> as() const {
        if constexpr (row<U>) {
            return then<U>(detail::conform_step{detail::row_type<U>()});
        } else {
            return dataset<U>(m_plan);
        }
    }

    /// Groups the rows that are equal in these columns. Null is a key like any other. @{
    template <detail::name_like... Names>
    grouped_rows<T> group_by(const Names&... columns) const;
    grouped_rows<T> group_by(std::vector<std::string> columns) const { return grouped_rows<T>(m_plan, std::move(columns)); }
    /// @}
    /// Keeps one of each set of equal rows, in no particular order. Nulls are equal to each other.
    dataset distinct() const { return then<T>(detail::aggregate_step{.is_distinct = true}); }
    /// Computes one row from all rows. @{
    template <std::same_as<aggregation>... Results>
    dataset<> aggregate(const Results&... results) const {
        return then<batch>(detail::aggregate_step{{}, {results...}});
    }
    dataset<> aggregate(std::vector<aggregation> results) const { return then<batch>(detail::aggregate_step{{}, std::move(results)}); }
    /// @}
    /// Sorts by these columns. Equal rows keep their order. NaN and then null come last in both directions. With `limit(n)`
    /// directly after it, each task passes on only its first n rows, and Parquet statistics can skip input. @{
    template <std::convertible_to<sort_key>... Keys>
    dataset sort(const Keys&... keys) const {
        return then<T>(detail::sort_step{{sort_key(keys)...}});
    }
    dataset sort(std::vector<sort_key> keys) const { return then<T>(detail::sort_step{std::move(keys)}); }
    /// @}
    /// Joins on equal keys. The result has this dataset's columns, then those of `right` without its keys. A name that both have gets the
    /// suffix `_right`. The rows are in no particular order. @{
    template <class U, std::convertible_to<join_key>... Keys>
    dataset<> join(const dataset<U>& right, join_kind kind, const Keys&... keys) const {
        return join(right, kind, std::vector<join_key>{join_key(keys)...});
    }
    template <class U, std::convertible_to<join_key>... Keys>
    dataset<> join(const dataset<U>& right, const Keys&... keys) const {
        return join(right, join_kind::inner, keys...);
    }
    template <row_or_batch U>
    dataset<> join(const dataset<U>& right, join_kind kind, const std::vector<join_key>& keys) const {
        detail::join_step how{kind};
        for (const join_key& key : keys) {
            how.left_keys.push_back(key.left);
            how.right_keys.push_back(key.right);
        }
        return dataset<>(detail::make_plan(detail::step::operation(std::move(how)), {m_plan, right.m_plan}));
    }
    template <row_or_batch U>
    dataset<> join(const dataset<U>& right, const std::vector<join_key>& keys) const {
        return join(right, join_kind::inner, keys);
    }
    /// @}
    /// Pairs every row with every row of `right`, in no particular order. The columns are named as in `join`.
    template <row_or_batch U>
    dataset<> cross_join(const dataset<U>& right) const {
        const std::string_view key = "(cross join key)";
        return with_column(key, 0).join(right.with_column(key, 0), key).drop(key);
    }
    /// Puts all rows in a random order, which follows from the seed and the rows' values alone. It hashes and moves all columns, so
    /// `select` first. Many equal rows cost a second pass; a few among many may stay within a thousandth of the result.
    dataset random_shuffle(std::uint64_t seed) const { return then<T>(detail::permute_step{seed}); }
    /// Divides the rows evenly into this many partitions, in order. A partition is one task, and one file of the output.
    dataset repartition(std::int64_t partitions) const {
        return dataset(detail::make_plan(detail::repartition_node{partitions}, {m_plan}));
    }
    /// Appends the rows of a dataset whose columns have the same names, order and types.
    dataset union_with(const dataset& other) const { return dataset(detail::make_plan(detail::union_node{}, {m_plan, other.m_plan})); }
    /// Keeps the first rows, and computes little more than those.
    dataset limit(std::int64_t rows) const { return dataset(detail::make_plan(detail::limit_node{rows}, {m_plan})); }
    /// Leaves out the first rows. Its input is stored, or only the part that a `limit` directly after it needs.
    dataset offset(std::int64_t rows) const { return dataset(detail::make_plan(detail::offset_node{rows}, {m_plan})); }

    /// Returns the stages that would run, with what is fused and pushed down. Reads no input.
    std::string explain() const { return detail::explain_plan(m_plan); }

    /// Yields the rows in order, `batch_size` at a time except for the last batch, or in the sizes at hand if that is 0. Peers compute
    /// ahead within the memory budget. Destroying the stream ends the run.
    stream<rows_of<T>> batches(std::size_t batch_size = 0, run_options options = {}) const {
        return covey::resumable(detail::convert_batches<T>(detail::rebatch(detail::stream_rows(m_plan, options), batch_size)));
    }
    /// Returns all rows, which must fit in this peer's memory.
    task<rows_of<T>> collect(run_options options = {}) const { return convert(detail::collect_rows(m_plan, options)); }
    /// Returns the number of rows.
    task<std::int64_t> count(run_options options = {}) const { return detail::count_rows(m_plan, options); }
    /// Runs the plan and keeps its rows on the peers, in memory or on disk, for as long as the result or a plan made from it exists.
    task<dataset> materialize(run_options options = {}) const { return wrap(detail::materialize_rows(m_plan, options)); }
    /// Materializes the rows and divides them into consecutive shards. With `is_equal` all have the same size, so that training ranks take
    /// the same number of steps, and fewer than `parts` rows at the end are left out. If it is unset, the rows must divide evenly.
    task<std::vector<shard<T>>> split(std::size_t parts, std::optional<bool> is_equal = std::nullopt, run_options options = {}) const {
        return wrap(detail::split_rows(m_plan, parts, is_equal, options));
    }

    /// Writes the rows, and publishes them only when all are written. A path with the format's extension becomes one file, which this peer
    /// writes. Any other becomes a folder with a file for each partition, and must be shared by all hosts. @{
    task<void> write_parquet(std::string_view path, write_options options = {}) const {
        return detail::write_rows(m_plan, file_format::parquet, path, options);
    }
    task<void> write_csv(std::string_view path, write_options options = {}) const {
        return detail::write_rows(m_plan, file_format::csv, path, options);
    }
    task<void> write_json_lines(std::string_view path, write_options options = {}) const {
        return detail::write_rows(m_plan, file_format::json_lines, path, options);
    }
    /// @}
    /// Writes the rows as one version of a Delta Lake table, which is created if it does not exist.
    task<void> write_delta(std::string_view table, write_options options = {}) const {
        return detail::write_rows(m_plan, file_format::delta, table, options);
    }
    /// Replaces the partitions of a Delta Lake table that meet a condition on its partition columns, in one version. All rows must meet
    /// the condition. Otherwise it is an `append`.
    task<void> replace_delta_partitions(std::string_view table, const expression& condition, write_options options = {}) const {
        return detail::write_rows(m_plan, file_format::delta, table, options, &condition);
    }

private:
    template <row_or_batch>
    friend class dataset;

    template <class U>
    dataset<U> then(detail::step::operation what, std::string name = {}) const {
        return dataset<U>(detail::make_plan(std::move(what), {m_plan}, std::move(name)));
    }
    template <class Class, auto Method, class... Args>
    auto on_pool(const batch_options& options, const Args&... args) const {
        return dataset<typename detail::shape<Method>::output>(detail::make_plan(detail::pool_node_of<Class, Method>(options, args...),
                                                                                 {m_plan}, covey::detail::demangle(typeid(Class).name())));
    }

    static task<rows_of<T>> convert(task<batch> running) {
        const batch rows = co_await std::move(running);
        if constexpr (row<T>) {
            if (detail::row_count(rows) == 0) co_return std::vector<T>();
        }
        co_return to_rows<T>(rows);
    }
    static task<dataset> wrap(task<detail::plan> running) { co_return dataset(co_await std::move(running)); }
    static task<std::vector<shard<T>>> wrap(task<std::vector<detail::shard_ref>> running) {
        const std::vector<detail::shard_ref> parts = co_await std::move(running);
        co_return std::vector<shard<T>>(parts.begin(), parts.end());
    }

    detail::plan m_plan;
};

/// The result of `dataset::group_by`.
class grouped {
public:
    /// For the library.
    grouped(detail::plan input, std::vector<std::string> keys) noexcept : m_input(std::move(input)), m_keys(std::move(keys)) {}

    /// Computes a row for each group, in no particular order: its keys, then the results. Without results it gives the distinct keys.
    /// @{
    template <std::same_as<aggregation>... Results>
    dataset<> aggregate(const Results&... results) const {
        return dataset<>(detail::make_plan(detail::step::operation(detail::aggregate_step{m_keys, {results...}}), {m_input}));
    }
    dataset<> aggregate(std::vector<aggregation> results) const {
        return dataset<>(detail::make_plan(detail::step::operation(detail::aggregate_step{m_keys, std::move(results)}), {m_input}));
    }
    /// @}

protected:
    /// Returns the plan that yields a batch for each group.
    detail::plan groups() const { return detail::make_plan(detail::step::operation(detail::group_step{m_keys}), {m_input}); }

private:
    detail::plan m_input;
    std::vector<std::string> m_keys;
};

/// The groups of a dataset whose rows have the type T.
template <row_or_batch T>
class grouped_rows : public grouped {
public:
    /// For the library.
    using grouped::grouped;

    /// Calls `f(rows, args...)` once for each group, as `dataset::map_batches` does for a batch. The groups are in no particular order,
    /// and the rows of each keep theirs. A group must fit in memory.
    template <class F, class... Args>
        requires detail::function_of<F, detail::batch_input<T>, const Args&...>
    auto map_groups(const F& f, const Args&... args) const {
        batch_options whole;
        whole.batch_size = std::numeric_limits<decltype(whole.batch_size)>::max();
        return dataset<T>(groups()).map_batches(whole, f, args...);
    }
};

/// @cond
template <row_or_batch T>
template <detail::name_like... Names>
grouped_rows<T> dataset<T>::group_by(const Names&... columns) const {
    return grouped_rows<T>(m_plan, {std::string(columns)...});
}
/// @endcond

}  // namespace covey::data
