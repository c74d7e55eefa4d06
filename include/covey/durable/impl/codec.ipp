#include <covey/durable/detail/codec.hpp>
#include <covey/durable/detail/names.hpp>
#include <covey/durable/error.hpp>
#include <covey/object/object.hpp>

namespace covey::durable::detail {

std::string encode_checked(function_ref<void(byte_buffer&)> write) {
    constexpr std::size_t value_bytes_max = std::size_t{64} << 20;
    byte_buffer out;
    const covey::detail::writing_handles handles(true);
    write(out);
    if (!handles.written().empty()) {
        throw error(errc::bad_argument, "a handle of an object or an unnamed actor does not survive a restart: store the value instead");
    }
    if (out.size() > value_bytes_max) {
        throw error(errc::bad_argument,
                    "a durable value is limited to 64 MiB, but this one has " + std::to_string(out.size()) + " bytes: put it in a volume");
    }
    return std::string(as_text(out));
}

std::string reconcile_names(std::string_view recorded, std::string_view current, const std::string& what) {
    storage::merged_names merged = storage::merge_field_names(recorded, current);
    if (merged.conflict.empty()) return std::move(merged.text);
    throw suspended(what + " was recorded with " + merged.conflict + ": restore that, or use another name");
}

}  // namespace covey::durable::detail
