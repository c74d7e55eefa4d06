// The stored bytes of a blob.
#pragma once

#include <covey/storage/detail/appended_blob.hpp>
#include <covey/storage/detail/blob.hpp>
#include <covey/storage/error.hpp>
#include <fuzz/targets/support.hpp>

namespace covey_fuzz {

inline void blob(bytes_view bytes) {
    try {
        if (storage::detail::is_appended_blob(bytes)) {
            const storage::bytes salvaged = storage::detail::decode_appended_blob(bytes, "input", true);
            require(salvaged == storage::detail::decode_appended_blob(bytes, "input", false), "salvaging changes a readable blob");
            return;
        }
        const bytes_view value = storage::detail::decode_blob(bytes, "input");
        const storage::detail::blob_header header = storage::detail::make_header(value);
        require(same(bytes.first(header.size()), header) && same(bytes.subspan(header.size()), value), "an altered blob is accepted");
    } catch (const storage::corrupt&) {
    } catch (const storage::unsupported_version&) {}
}

}  // namespace covey_fuzz
