// Helpers for tests that encode and decode values.
#pragma once

#include <covey/wire/codec.hpp>

#include <catch2/catch.hpp>

#include <random>
#include <string>

namespace covey_test_wire {

template <class... Ts>
std::string bytes_of(const Ts&... values) {
    covey::byte_buffer out;
    covey::wire::encode(out, values...);
    return std::string(covey::as_text(out.view()));
}

template <class... Ts>
std::string hex_of(const Ts&... values) {
    std::string hex;
    for (const char byte : bytes_of(values...)) {
        for (const int shift : {4, 0}) hex += "0123456789abcdef"[(byte >> shift) & 15];
    }
    return hex;
}

template <class T>
T decoded(const std::string& bytes) {
    return covey::wire::decode<T>(covey::as_bytes_view(bytes));
}

template <class T>
T round_trip(const T& value) {
    return decoded<T>(bytes_of(value));
}

/// Every truncation is refused. Seeded corruptions are refused with bad_message, or decode to a value that survives a round trip.
template <class T>
void check_damaged_input(const T& value) {
    const std::string good = bytes_of(value);
    for (std::size_t n = 0; n != good.size(); ++n) CHECK_THROWS_AS(decoded<T>(good.substr(0, n)), covey::error);
    std::mt19937 random(1);
    for (int i = 0; i != 1000; ++i) {
        std::string bytes = good;
        for (int changes = i % 3; changes >= 0; --changes) bytes[random() % bytes.size()] = static_cast<char>(random() % (i % 2 ? 256 : 9));
        try {
            bytes = bytes_of(decoded<T>(bytes));
        } catch (const covey::error& e) {
            REQUIRE(e.code() == covey::errc::bad_message);
            continue;
        }
        REQUIRE(bytes_of(decoded<T>(bytes)) == bytes);
    }
}

}  // namespace covey_test_wire
