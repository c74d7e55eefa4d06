// Reads ~/.aws/config and ~/.aws/credentials.
#include <covey/storage/detail/aws.hpp>
#include <covey/storage/detail/keys.hpp>
#include <covey/util/files.hpp>

#include <fcntl.h>

#include <algorithm>
#include <cerrno>
#include <system_error>

namespace covey::storage::detail::aws {
namespace {

std::string_view trimmed(std::string_view text, std::string_view blanks = " \t\r") {
    text.remove_prefix(std::min(text.find_first_not_of(blanks), text.size()));
    return text.substr(0, text.find_last_not_of(blanks) + 1);
}

/// Turns `profile  "a b"` into `profile a b`.
std::string section_name(std::string_view text) {
    const std::size_t space = text.find_first_of(" \t");
    if (space == text.npos) return std::string(text);
    return std::string(text.substr(0, space)).append(" ").append(trimmed(text.substr(space), " \t\"'"));
}

std::map<std::string, properties> read_sections(const properties& variables, const char* variable, const char* usual_path) {
    std::string path = variables.contains(variable) ? variables.at(variable) : usual_path;
    if (path.starts_with("~/")) path = first_of(variables, {"HOME"}) + path.substr(1);
    const util::descriptor file(::open(path.c_str(), O_RDONLY | O_NONBLOCK | O_CLOEXEC));
    // A service may inherit the HOME of another user.
    if (!file && (errno == ENOENT || errno == ENOTDIR || (errno == EACCES && !variables.contains(variable)))) return {};
    constexpr std::size_t max_bytes = std::size_t{16} << 20;
    std::string text, piece(16'384, '\0');
    while (text.size() <= max_bytes) {
        const std::int64_t count = file ? util::read_all(file.get(), std::as_writable_bytes(std::span(piece))) : -1;
        const int code = errno;
        if (count < 0) throw storage_error(printable(path) + " cannot be read: " + std::generic_category().message(code));
        if (count == 0) return parse_sections(text, path);
        text.append(piece, 0, static_cast<std::size_t>(count));
    }
    throw storage_error(printable(path) + " is larger than 16 MiB; check " + variable);
}

}  // namespace

std::string first_of(const properties& all, std::initializer_list<const char*> names) {
    for (const char* const name : names) {
        if (const auto found = all.find(name); found != all.end() && !found->second.empty()) return found->second;
    }
    return {};
}

std::map<std::string, properties> parse_sections(std::string_view text, const std::string& path) {
    if (text.starts_with("\xEF\xBB\xBF")) text.remove_prefix(3);
    std::map<std::string, properties> sections;
    properties* section = nullptr;
    std::string parent;  // the property that lines with a deeper indentation belong to
    std::size_t parent_indent = 0;
    for (std::size_t number = 1; !text.empty(); ++number) {
        const std::string_view raw = text.substr(0, text.find_first_of("\r\n")), line = trimmed(raw);
        text.remove_prefix(raw.size());
        text.remove_prefix(text.starts_with("\r\n") ? 2 : std::min<std::size_t>(text.size(), 1));
        if (line.empty() || line.front() == '#' || line.front() == ';') continue;
        if (line.front() == '[' && line.find(']') != line.npos) {
            section = &sections[section_name(trimmed(line.substr(1, line.find(']') - 1)))];
            parent.clear();
            continue;
        }
        const std::size_t indent = raw.find_first_not_of(" \t"), separator = line.find_first_of("=:");
        const bool is_nested = section != nullptr && !parent.empty() && indent > parent_indent;
        if (is_nested && !section->at(parent).empty()) {
            section->at(parent).append("\n").append(line);
            continue;
        }
        constexpr std::size_t max_name_bytes = 256;
        if (section == nullptr || separator == 0 || separator > max_name_bytes) {
            throw storage_error(printable(path) + ", line " + std::to_string(number) + ": expected [section] or name = value, in UTF-8");
        }
        std::string name(trimmed(line.substr(0, separator)));
        for (char& c : name) c = c >= 'A' && c <= 'Z' ? static_cast<char>(c - 'A' + 'a') : c;
        (*section)[is_nested ? (parent + '.').append(name) : name] = trimmed(line.substr(separator + 1));
        if (is_nested) continue;
        parent = name;
        parent_indent = indent;
    }
    return sections;
}

properties read_profile(const properties& variables) {
    std::string name = first_of(variables, {"AWS_PROFILE", "AWS_DEFAULT_PROFILE"});
    if (name.empty()) name = "default";
    auto config = read_sections(variables, "AWS_CONFIG_FILE", "~/.aws/config");
    auto credentials = read_sections(variables, "AWS_SHARED_CREDENTIALS_FILE", "~/.aws/credentials");
    const bool is_needed = name != "default" && !variables.contains("AWS_ACCESS_KEY_ID");
    if (is_needed && !credentials.contains(name) && !config.contains("profile " + name)) {
        throw storage_error("this machine has no profile " + printable(name) + "; check AWS_PROFILE, ~/.aws/config and ~/.aws/credentials");
    }
    properties profile = credentials[name];
    profile.merge(config["profile " + name]);
    if (name == "default") profile.merge(config[name]);
    if (const std::string services = first_of(profile, {"services"}); !services.empty()) {
        const auto found = config.find("services " + services);
        if (found == config.end()) throw storage_error("the AWS configuration lacks the profile's services section " + printable(services));
        for (const auto& [key, value] : found->second) profile["services." + key] = value;
    }
    return profile;
}

}  // namespace covey::storage::detail::aws
