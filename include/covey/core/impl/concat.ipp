#pragma once

#include <covey/core/config.hpp>
#include <covey/core/detail/concat.hpp>

namespace covey::detail {

COVEY_INLINE void text_piece::append_to(std::string& out) const {
    if (m_kind == kind::text) {
        out += m_text;
        return;
    }
    out += m_kind == kind::negative ? std::to_string(static_cast<std::int64_t>(m_number)) : std::to_string(m_number);
}

COVEY_INLINE std::string concat(std::initializer_list<text_piece> pieces) {
    std::string text;
    for (const text_piece& piece : pieces) piece.append_to(text);
    return text;
}

}  // namespace covey::detail
