#include <peerd/bundles/named_files.hpp>

#include <covey/util/text.hpp>

#include <nlohmann/json.hpp>

#include <algorithm>
#include <filesystem>
#include <set>
#include <sstream>

#include <unistd.h>

namespace peerd {

namespace {

namespace fs = std::filesystem;

bool is_below_folder(const std::string& path, const std::string& folder) { return folder == "." || (path + "/").starts_with(folder + "/"); }

bool is_file_to_send(const std::string& word, const bundle_options& options, const job_outline& job) {
    namespace images = covey::detail::images;
    const std::string source = source_of_argument(word, options), path = fs::path(word).lexically_normal();
    const bool is_folder = images::type_of_target(source) == S_IFDIR && !path_in_working_directory(word).empty();
    if ((images::type_of_target(source) != S_IFREG && !is_folder) || access(source.c_str(), R_OK) != 0 || !is_utf8_name(word)) return false;
    const auto holds_it = [&path](const std::string& folder) { return is_below_folder(path, folder); };
    const auto receives_it = [&](const std::string& output) { return output != "." && holds_it(output); };
    if (std::ranges::any_of(job.volumes, holds_it) || std::ranges::any_of(job.outputs, receives_it)) return false;
    return !word.starts_with('/') || holds_it(fs::current_path()) ||
           (!options.working_directory.empty() && holds_it(images::absolute_path(options.working_directory)));
}

}  // namespace

bool is_utf8_name(const std::string& name) try { return !nlohmann::json(name).dump().empty(); } catch (const nlohmann::json::exception&) {
    return false;
}

std::vector<std::string> find_named_files(const std::vector<std::string>& argv, std::size_t skipped, const bundle_options& options,
                                          const job_outline& job) {
    std::set<std::string> found;
    for (std::size_t i = 1; i < argv.size(); ++i) {
        if (i == skipped) continue;
        std::vector<std::string> words{argv[i], argv[i].substr(argv[i].find('=') + 1)};
        // A search path, such as Java's class path.
        std::istringstream parts(words[1].find(':') != std::string::npos && words[1].find_first_of(" \n") == std::string::npos ? words[1]
                                                                                                                               : "");
        for (std::string each; std::getline(parts, each, ':');) words.push_back(each);
        for (const std::string& word : words) {
            if (!found.contains(word) && is_file_to_send(word, options, job)) found.insert(word);
        }
    }
    return {found.begin(), found.end()};
}

std::string source_of_argument(const std::string& word, const bundle_options& options) {
    if (options.working_directory.empty()) return word;
    const std::string inside = fs::path(options.working_directory) / word;
    return covey::detail::images::type_of_target(inside) != 0 ? inside : word;
}

std::string path_in_working_directory(const std::string& word) {
    const std::string path = fs::path(word).lexically_normal();
    return ("/" + word + "/").find("/../") == std::string::npos && is_contained_path(path) ? path : "";
}

std::string list_of_names(const std::vector<std::string>& names, std::size_t max_named) {
    std::string text;
    for (std::size_t i = 0; i < std::min(names.size(), max_named); ++i) text.append(i == 0 ? "" : ", ").append(names[i]);
    if (names.size() > max_named) text += " and " + std::to_string(names.size() - max_named) + " more";
    return covey::util::printable(text);
}

}  // namespace peerd
