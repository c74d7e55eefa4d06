// The gzip (RFC 1952) and zlib (RFC 1950) containers around Boost.Beast's inflater.
#pragma once

#include <covey/http/detail/content_coding.hpp>
#include <covey/http/impl/text.hpp>

#include <boost/beast/zlib/inflate_stream.hpp>
#include <boost/crc.hpp>

#include <utility>

namespace covey::http::detail {

class expander {
public:
    expander(std::string_view input, std::size_t max_bytes, function_ref<void(std::size_t)> reserve)
        : m_input(input), m_max_bytes(max_bytes), m_reserve(reserve) {}

    std::string read(content_coding coding) {
        if (coding == content_coding::deflate) {
            read_zlib();
            require(m_input.empty(), "there is data after its end");
        }
        while (!m_input.empty()) read_gzip_member();
        return std::move(m_output);
    }

private:
    static void require(bool holds, std::string_view problem) {
        if (!holds) throw status_error(400, concat({"body: cannot decompress it: ", problem}));
    }
    static std::uint32_t crc32(std::string_view data) {
        boost::crc_32_type sum;
        sum.process_bytes(data.data(), data.size());
        return sum.checksum();
    }
    static std::uint32_t adler32(std::string_view data) noexcept {
        constexpr std::uint64_t modulus = 65'521;
        constexpr std::size_t block = std::size_t{1} << 20;  // the sums cannot overflow in it
        std::uint64_t low = 1, high = 0;
        for (std::size_t at = 0; at < data.size(); at += block) {
            for (const char c : data.substr(at, block)) high += low += static_cast<unsigned char>(c);
            low %= modulus;
            high %= modulus;
        }
        return static_cast<std::uint32_t>(high << 16 | low);
    }

    std::string_view take(std::size_t count) {
        require(count <= m_input.size(), "it is truncated");
        return std::exchange(m_input, m_input.substr(count)).substr(0, count);
    }
    std::uint32_t little_endian(std::size_t count) {
        std::uint32_t value = 0;
        for (std::size_t i = 0; i < count; ++i) value |= std::uint32_t{static_cast<unsigned char>(take(1)[0])} << (8 * i);
        return value;
    }

    void read_zlib() {
        const std::uint32_t method = little_endian(1), flags = little_endian(1);
        const bool has_dictionary = (flags & 0x20) != 0;
        require((method & 0x8f) == 8 && (method << 8 | flags) % 31 == 0 && !has_dictionary, "it is not in the zlib format");
        const std::uint32_t sum = adler32(inflate());
        require(__builtin_bswap32(little_endian(4)) == sum, "its checksum is wrong");
    }

    void read_gzip_member() {
        constexpr std::uint32_t has_crc = 2, has_extra = 4, has_name = 8, has_comment = 16, reserved = 0xe0;
        const std::string_view start = m_input;
        require(take(3) == "\x1f\x8b\x08", "it is not in the gzip format");
        const std::uint32_t flags = little_endian(1);
        require((flags & reserved) == 0, "it has unknown gzip flags");
        take(6);  // time, level and system
        if ((flags & has_extra) != 0) take(little_endian(2));
        if ((flags & has_name) != 0) take_until(m_input, '\0');
        if ((flags & has_comment) != 0) take_until(m_input, '\0');
        if ((flags & has_crc) != 0) {
            const std::uint32_t sum = crc32(start.substr(0, start.size() - m_input.size()));
            require(little_endian(2) == (sum & 0xffff), "its checksum is wrong");
        }
        const std::string_view added = inflate();
        require(little_endian(4) == crc32(added) && little_endian(4) == static_cast<std::uint32_t>(added.size()), "its checksum is wrong");
    }

    /// Reads one deflate stream, and returns what it has added to the output.
    std::string_view inflate() {
        namespace zlib = boost::beast::zlib;
        const std::size_t start = m_output.size();
        zlib::z_params position;
        position.next_in = m_input.data();
        position.avail_in = m_input.size();
        m_stream.reset();
        for (boost::beast::error_code failure; !failure;) {
            position.next_out = m_buffer.data();
            position.avail_out = m_buffer.size();
            m_stream.write(position, zlib::Flush::sync, failure);
            require(!failure || failure == zlib::error::end_of_stream, "it is corrupt or truncated");
            const std::size_t count = m_buffer.size() - position.avail_out;
            if (count > m_max_bytes - m_output.size())
                throw status_error(413, concat({"the decompressed body exceeds ", m_max_bytes, " bytes (max_body_bytes)"}));
            m_reserve(count);
            m_output.append(m_buffer, 0, count);
        }
        const auto bytes_read_ahead = static_cast<std::size_t>(position.data_type & 63) / 8;
        take(m_input.size() - position.avail_in - bytes_read_ahead);
        return std::string_view(m_output).substr(start);
    }

    std::string_view m_input;
    std::size_t m_max_bytes;
    function_ref<void(std::size_t)> m_reserve;
    boost::beast::zlib::inflate_stream m_stream;
    std::string m_buffer = std::string(std::size_t{64} * 1024, '\0');
    std::string m_output;
};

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
    if (!message.body.empty()) message.body = expander(message.body, max_bytes, reserve).read(coding);
    std::erase_if(message.headers, [](const auto& each) { return each.first == "content-encoding"; });
    for (auto& [name, value] : message.headers) {
        if (name == "content-length") value = std::to_string(message.body.size());
    }
}

}  // namespace covey::http::detail
