// Expands compressed request bodies.
#pragma once

#include <covey/core/function.hpp>
#include <covey/http/message.hpp>

#include <cstdint>

namespace covey::http::detail {

enum class content_coding : std::uint8_t { identity, gzip, deflate };

/// Returns nothing if Content-Encoding names another coding, or several.
std::optional<content_coding> coding_of(const request& message);

/// Expands the body, and makes the headers describe the result. It calls `reserve`, which may throw, before it keeps that many more
/// bytes. Throws status_error for corrupt data, and as soon as the result exceeds `max_bytes`.
void expand_body(request& message, content_coding coding, std::size_t max_bytes, function_ref<void(std::size_t)> reserve);

}  // namespace covey::http::detail
