#include <peerd/common/owners.hpp>

#include <peerd/common/failure.hpp>

namespace peerd {

namespace {

std::size_t start_of_owner(std::string_view name) { return name.starts_with("app:") ? 4 : 0; }

}  // namespace

std::string owner_in(std::string_view name) {
    name.remove_prefix(start_of_owner(name));
    const std::size_t end = name.find(owner_separator);
    return std::string(name.substr(0, end == name.npos ? 0 : end));
}

std::string without_owner(std::string_view name) {
    const std::size_t length = owner_in(name).size();
    return std::string(name).erase(start_of_owner(name), length == 0 ? 0 : length + 1);
}

std::string with_owner(std::string_view owner, std::string_view name) {
    return std::string(name).insert(start_of_owner(name), owner.empty() ? "" : std::string(owner) + owner_separator);
}

void check_user_name(const std::string& name) {
    if (name.empty() || name.size() > max_user_name_bytes || name.find_first_of("._-") == 0 ||
        name.find_first_not_of("ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789._-") != std::string::npos)
        throw_failure(failure_code::bad_argument,
                      "a person's name has 1 to 32 letters, digits, '.', '_' and '-', and begins with a letter or digit");
    if (name == cluster_owner || name == all_users)
        throw_failure(failure_code::bad_argument, "the name " + name + " is reserved", "choose another");
}

std::string check_owner_in(const std::string& name) {
    if (const std::string owner = owner_in(name); !owner.empty() && owner != cluster_owner) check_user_name(owner);
    return without_owner(name);
}

}  // namespace peerd
