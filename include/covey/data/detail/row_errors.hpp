// Describes the rows for which a user's function has thrown.
#pragma once

#include <covey/core/error.hpp>
#include <covey/data/detail/arrow.hpp>

#include <arrow/scalar.h>

#include <exception>
#include <new>

namespace covey::data::detail {

/// Carries a function's exception to the end of its task, which sends it to the caller with the place in its message.
struct located_error {
    std::exception_ptr thrown;
    std::string place;
};

/// Returns the message of the exception being handled. Throws it again if it says nothing about the rows.
inline std::string cause_of_row_error() {
    try {
        throw;
    } catch (const stopped&) {
        throw;
    } catch (const std::bad_alloc&) {
        throw;
    } catch (const error&) {
        throw;
    } catch (const std::exception& thrown) {
        return thrown.what();
    } catch (...) {
        return "the function has thrown something that is not a std::exception";
    }
}

/// Returns true if calling the function again may cure the exception being handled.
inline bool is_worth_retrying() {
    try {
        throw;
    } catch (const stopped&) {
        return false;
    } catch (const std::bad_alloc&) {
        return false;
    } catch (const error& thrown) {
        return thrown.code() != errc::shut_down;
    } catch (...) {
        return true;
    }
}

/// Follows the cause of the last row.
inline std::string too_many_errors(std::int64_t rows_max) {
    return "; the function has thrown for more rows than the " + std::to_string(rows_max) + " that skip_errors allows";
}

/// `last` is one of the rows.
[[noreturn]] inline void throw_too_many_errors(bad_record last, std::int64_t rows_max) {
    last.cause += too_many_errors(rows_max);
    throw data_error(std::move(last));
}

/// Returns the place that a row states itself, in the column `path`, or in the columns `shard` and `key`.
inline bad_record stated_place(const arrow::RecordBatch& rows, std::int64_t row) {
    const auto text = [&](const char* name) {
        const array_ptr column = rows.GetColumnByName(name);
        const bool has_text = column != nullptr && column->type_id() == arrow::Type::STRING && column->IsValid(row);
        return has_text ? static_cast<const arrow::StringArray&>(*column).GetString(row) : std::string();
    };
    if (!text("shard").empty() && !text("key").empty()) return {.file = text("shard"), .position = "sample " + text("key")};
    return {.file = text("path")};
}

/// `place` is that of the first of `count` rows.
inline std::string describe_place(const bad_record& place, std::int64_t count) {
    std::string text = count == 1 ? "in " : "in a batch of " + std::to_string(count) + " rows that starts with ";
    return text.append(place.file).append(place.position.empty() ? "" : ", ").append(place.position);
}

/// Throws the exception being handled, as a located_error if the place of the first of its `count` rows is known.
[[noreturn]] inline void rethrow_at(const bad_record& place, std::int64_t count) {
    if (place.file.empty()) throw;
    throw located_error{std::current_exception(), describe_place(place, count)};
}

}  // namespace covey::data::detail
