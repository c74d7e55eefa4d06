// Reads forms as RFC 7578 and the URL standard define them.
#pragma once

#include <covey/http/form_data.hpp>
#include <covey/http/impl/header_value.hpp>
#include <covey/http/message.hpp>

#include <cstring>

namespace covey::http {

namespace detail {

inline void require_in_form(bool holds, std::string_view problem) {
    if (!holds) throw status_error(400, concat({"body: invalid form: ", problem}));
}

inline form_part& add_part(form_data& form) {
    constexpr std::size_t max_parts = 10'000;
    if (form.parts.size() == max_parts) throw status_error(413, "body: the form has more than 10,000 parts; send several requests");
    return form.parts.emplace_back();
}

/// Removes the text up to and including the delimiter, and returns it without that. Unlike `find`, memmem takes linear time.
inline std::string_view take_through(std::string_view& text, std::string_view delimiter, std::string_view problem) {
    const void* const found = text.empty() ? nullptr : ::memmem(text.data(), text.size(), delimiter.data(), delimiter.size());
    require_in_form(found != nullptr, problem);
    const std::string_view before = text.substr(0, static_cast<std::size_t>(static_cast<const char*>(found) - text.data()));
    text.remove_prefix(before.size() + delimiter.size());
    return before;
}

inline void read_disposition(std::string_view text, form_part& part) {
    const std::optional<header_value> value = header_value::parse(text);
    if (!value || value->type != "form-data" || !value->find("name"))
        throw status_error(400, "body: invalid form: expected Content-Disposition: form-data; name=\"...\"");
    part.name = value->parameters.at("name");
    part.filename = value->find("filename");
    if (const std::optional<std::string> extended = value->find("filename*")) {
        std::string_view encoded = *extended;
        if (!equal_ignoring_case(take_until(encoded, '\''), "utf-8"))
            throw status_error(415, "filename*: the only supported charset is utf-8");
        take_until(encoded, '\'');  // the language
        part.filename = util::percent_decoded(encoded);
        require_in_form(part.filename.has_value(), "invalid % escape in filename*");
    }
}

inline void read_part(std::string_view text, form_part& part) {
    int dispositions = 0;
    while (!text.empty()) {
        std::string_view line = take_through(text, "\r\n", "a part's headers do not end");
        if (line.empty()) break;
        const std::string name = lower_case(take_until(line, ':'));
        require_in_form(is_token(name) && !has_control(line), "a part has a malformed header");
        line = trimmed(line);
        if (name == "content-disposition") {
            ++dispositions;
            read_disposition(line, part);
        } else if (name == "content-type") {
            part.content_type = line;
        } else if (name == "content-transfer-encoding" || name == "content-encoding") {
            const std::string coding = lower_case(line);
            if (coding != "binary" && coding != "8bit" && coding != "7bit" && coding != "identity")
                throw status_error(415, concat({"body: a part's ", name, " is not supported; send its plain bytes"}));
        }
    }
    require_in_form(dispositions == 1, "each part needs one Content-Disposition");
    part.data = text;
}

inline form_data parse_multipart(const std::string& boundary, std::string_view body) {
    require_in_form(!boundary.empty() && boundary.size() <= 70, "Content-Type needs a boundary of 1 to 70 characters");
    const std::string delimiter = "\r\n--" + boundary;
    if (body.starts_with(std::string_view(delimiter).substr(2))) {
        body.remove_prefix(delimiter.size() - 2);
    } else {
        take_through(body, delimiter, "the boundary does not occur");
    }
    form_data form;
    const char* const unfinished = "the closing boundary is missing";
    while (!body.starts_with("--")) {
        require_in_form(trimmed(take_through(body, "\r\n", unfinished)).empty(), "the boundary occurs inside a part");
        const std::string_view text = take_through(body, delimiter, unfinished);
        read_part(text, add_part(form));
    }
    body.remove_prefix(2);
    require_in_form(body.find_first_not_of(" \t\r\n") == std::string_view::npos, "there is data after the closing boundary");
    return form;
}

inline form_data parse_urlencoded(std::string_view body) {
    const auto decoded = [](std::string_view text) {
        std::optional<std::string> plain = util::percent_decoded(text, ' ');
        if (!plain) throw status_error(400, "body: invalid form: invalid % escape");
        return std::move(*plain);
    };
    form_data form;
    while (!body.empty()) {
        std::string_view field = take_until(body, '&');
        if (field.empty()) continue;
        form_part& part = add_part(form);
        part.name = decoded(take_until(field, '='));
        part.data = decoded(field);
    }
    return form;
}

COVEY_INLINE form_data parse_form(std::string_view content_type, std::string_view body) {
    const std::optional<header_value> value = header_value::parse(content_type);
    if (value && value->type == "multipart/form-data") return parse_multipart(value->find("boundary").value_or(""), body);
    if (!value || value->type != "application/x-www-form-urlencoded")
        throw status_error(415, "Content-Type: expected multipart/form-data or application/x-www-form-urlencoded");
    form_data form = parse_urlencoded(body);
    if (const std::optional<std::string> charset = value->find("charset")) {
        const auto is_plain = [](const form_part& each) { return is_ascii(each.name) && is_ascii(each.data); };
        if (!equal_ignoring_case(*charset, "utf-8") && !std::all_of(form.parts.begin(), form.parts.end(), is_plain))
            throw status_error(415, "Content-Type: the only supported charset is utf-8");
    }
    return form;
}

}  // namespace detail

COVEY_INLINE const form_part* form_data::find(std::string_view name) const noexcept {
    const auto found = std::find_if(parts.begin(), parts.end(), [name](const form_part& each) { return each.name == name; });
    return found != parts.end() ? &*found : nullptr;
}

COVEY_INLINE const form_part& form_data::at(std::string_view name) const {
    const auto count = std::count_if(parts.begin(), parts.end(), [name](const form_part& each) { return each.name == name; });
    if (count != 1) throw status_error(400, detail::concat({name, count == 0 ? ": missing form field" : ": repeated form field"}));
    return *find(name);
}

}  // namespace covey::http
