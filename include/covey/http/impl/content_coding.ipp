// Request bodies in the gzip (RFC 1952) and zlib (RFC 1950) formats.
#pragma once

#include <covey/http/detail/content_coding.hpp>
#include <covey/http/impl/text.hpp>

#include <zlib.h>

#include <algorithm>
#include <limits>
#include <memory>
#include <new>

namespace covey::http::detail {

inline std::string decompress(std::string& input, content_coding coding, std::size_t max_bytes, function_ref<void(std::size_t)> reserve) {
    const auto refusal = [](std::string_view problem) { return status_error(400, concat({"body: cannot decompress it: ", problem})); };
    constexpr int only_gzip = 16;
    z_stream stream{};
    if (inflateInit2(&stream, MAX_WBITS + (coding == content_coding::gzip ? only_gzip : 0)) != Z_OK) throw std::bad_alloc();
    const std::unique_ptr<z_stream, int (*)(z_stream*)> ender(&stream, inflateEnd);
    std::string output, buffer(std::size_t{64} * 1024, '\0');
    for (std::size_t taken = 0;;) {
        const auto offered = static_cast<uInt>(std::min<std::size_t>(input.size() - taken, std::numeric_limits<uInt>::max()));
        stream.next_in = reinterpret_cast<Bytef*>(input.data() + taken);
        stream.avail_in = offered;
        stream.next_out = reinterpret_cast<Bytef*>(buffer.data());
        stream.avail_out = static_cast<uInt>(buffer.size());
        const int status = inflate(&stream, Z_NO_FLUSH);
        if (status == Z_MEM_ERROR) throw std::bad_alloc();
        if (status == Z_BUF_ERROR) throw refusal("it is truncated");
        if (status != Z_OK && status != Z_STREAM_END) throw refusal(stream.msg != nullptr ? stream.msg : "it needs a dictionary");
        taken += offered - stream.avail_in;

        const std::size_t count = buffer.size() - stream.avail_out;
        if (count > max_bytes - output.size())
            throw status_error(413, concat({"the decompressed body exceeds ", max_bytes, " bytes (max_body_bytes)"}));
        reserve(count);
        output.append(buffer, 0, count);

        if (status != Z_STREAM_END) continue;
        if (taken == input.size()) return output;
        if (coding != content_coding::gzip) throw refusal("there is data after its end");
        inflateReset(&stream);  // for the next member
    }
}

COVEY_INLINE std::optional<content_coding> coding_of(const request& message) {
    content_coding found = content_coding::identity;
    for (const auto& [name, value] : message.headers) {
        if (name != "content-encoding") continue;
        for (std::string_view list = value; !list.empty();) {
            const std::string each = lower_case(trimmed(take_until(list, ',')));
            if (each.empty() || each == "identity") continue;
            if (found != content_coding::identity || (each != "gzip" && each != "x-gzip" && each != "deflate")) return std::nullopt;
            found = each == "deflate" ? content_coding::deflate : content_coding::gzip;
        }
    }
    return found;
}

COVEY_INLINE void expand_body(request& message, content_coding coding, std::size_t max_bytes, function_ref<void(std::size_t)> reserve) {
    if (!message.body.empty()) message.body = decompress(message.body, coding, max_bytes, reserve);
    std::erase_if(message.headers, [](const auto& each) { return each.first == "content-encoding"; });
    for (auto& [name, value] : message.headers) {
        if (name == "content-length") value = std::to_string(message.body.size());
    }
}

}  // namespace covey::http::detail
