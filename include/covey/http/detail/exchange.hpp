// A request on its way through the server.
#pragma once

#include <covey/core/time.hpp>
#include <covey/http/detail/content_coding.hpp>
#include <covey/http/message.hpp>
#include <covey/task/semaphore.hpp>

#include <cstdint>

namespace covey::http {
class routes;
}

namespace covey::http::detail {

struct route;

struct exchange {
    request message;
    const routes* table = nullptr;
    const route* matched = nullptr;
    duration timeout{};  // after which the server answers in place of the handler
    std::uint32_t max_json_depth = 0;
    content_coding coding = content_coding::identity;
    std::size_t expanded_bytes = 0;      // what decompression has added to the server's total
    semaphore* offload_slots = nullptr;  // set if the handler runs as control work
};

/// Returns `{"error": message}`. A long message is shortened, because it may quote the request.
std::string error_body(std::string_view message);
response error_response(int status, std::string_view message);

}  // namespace covey::http::detail
