#include <peerd/relay/own_responses.hpp>

#include <array>

namespace peerd::relaying {

namespace {

struct own_status {
    int http;
    int grpc;
    std::string_view phrase;
    std::string_view fields{};
};

const own_status& describe_status(int status) noexcept {
    static constexpr std::array<own_status, 11> all{
        {{400, 13, "Bad Request"},
         {200, 0, "OK"},
         {307, 13, "Temporary Redirect"},
         {401, 16, "Unauthorized", "WWW-Authenticate: Bearer\r\nAccess-Control-Allow-Origin: *\r\n"},
         {404, 12, "Not Found"},
         {413, 8, "Content Too Large"},
         {421, 13, "Misdirected Request"},
         {431, 8, "Request Header Fields Too Large"},
         {502, 14, "Bad Gateway"},
         {503, 14, "Service Unavailable", "Retry-After: 1\r\n"},
         {504, 4, "Gateway Timeout"}}};
    const auto found = std::find_if(all.begin(), all.end(), [status](const own_status& each) { return each.http == status; });
    return found != all.end() ? *found : all[0];
}

}  // namespace

std::string json_response(int status, std::string_view body, const message_head& request) {
    const own_status& known = describe_status(status);
    return concat({"HTTP/1.1 ", status, " ", known.phrase, crlf, known.fields,
                   "Connection: close\r\nContent-Type: application/json\r\nContent-Length: ", body.size(), "\r\n\r\n",
                   request.is_head ? std::string_view() : body});
}

std::string error_response(int status, std::string_view reason, const message_head& request) {
    if (!request.is_grpc) return json_response(status, concat({R"({"error":")", reason, R"("})"}), request);
    return concat({"HTTP/1.1 200 OK\r\ncontent-type: application/grpc\r\ncontent-length: 0\r\n", grpc_status_fields(status, reason), crlf});
}

int grpc_status_of(int status) noexcept { return describe_status(status).grpc; }

std::string grpc_status_fields(int status, std::string_view reason) {
    return concat({"grpc-status: ", grpc_status_of(status), "\r\ngrpc-message: ", reason, crlf});
}

std::string empty_response(int status, std::string_view fields) {
    return concat({"HTTP/1.1 ", status, " ", describe_status(status).phrase, crlf, fields,
                   "Connection: close\r\nCache-Control: no-store\r\nContent-Length: 0\r\n\r\n"});
}

}  // namespace peerd::relaying
