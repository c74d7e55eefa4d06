// The patterns of --exclude, which are written as in a .gitignore file. No I/O.
#pragma once

#include <optional>
#include <string>
#include <string_view>
#include <vector>

namespace peerd {

class ignore_rules {
public:
    /// Accepts any bytes. Later lines outrank earlier ones.
    void add_lines(std::string_view text);
    /// Returns nothing if no pattern decides. `path` is relative to the folder of the rules, and the folders around it are not ignored.
    std::optional<bool> is_ignored(std::string_view path, bool is_folder) const;

private:
    struct rule {
        std::vector<std::string> parts;  ///< patterns for fnmatch, or "**" for any number of names
        bool keeps = false;
        bool is_for_folders = false;
    };

    void add_rule(std::string_view line);

    std::vector<rule> m_rules;
};

}  // namespace peerd
