#include <peerd/storage/written_files.hpp>

#include <peerd/bundles/special_files.hpp>
#include <peerd/jobs/task_batch.hpp>
#include <peerd/volumes/mounted_volume.hpp>

#include <algorithm>
#include <filesystem>

#include <fcntl.h>

namespace peerd {

written_files::written_files(const workspace& folder, const job_settings& settings)
    : m_folder(folder), m_settings(settings), m_top(volumes::open_folder(folder.path())) {}

/// It follows no link, because the job may have put one anywhere.
volumes::local_changes written_files::list(const std::string& folder, const std::function<bool(const std::string&)>& wants) {
    const int root = m_listed.emplace_back(volumes::open_below(m_top.get(), folder, O_RDONLY | O_DIRECTORY)).get();
    if (root < 0) return {};
    volumes::folder_listing listed = volumes::list_folder(root, wants);
    for (const auto& [path, why] : listed.left_out) {
        if (!why.ends_with("device")) throw std::runtime_error(("cannot keep " + path + ": ").append(why));
    }
    if (folder == "work" && !m_settings.outputs.contains("."))
        std::erase_if(listed.files, [this](const auto& each) { return m_folder.is_as_sent(each.first); });
    return volumes::find_changes(listed, {}, volumes::path_of_descriptor(root));
}

void written_files::add(std::uint32_t task, const std::string& path, volumes::local_change change) {
    if (volumes::file_entry& entry = change.entry.value(); entry.kind == volumes::entry_kind::link)
        make_link_relative(entry, path, {m_folder.path() + "/work", m_folder.path_as_seen() + "/work"});
    m_tasks[task].files.insert_or_assign(path, std::move(change));
}

void written_files::add_moved_outputs() {
    for (auto& [path, change] : list(moved_outputs_folder, {})) {
        const std::size_t slash = std::min(path.find('/'), path.size());
        char* rest = nullptr;
        const auto task = static_cast<std::uint32_t>(std::strtoul(path.c_str(), &rest, 10));
        const std::vector<std::string> outputs = outputs_of_task(m_settings, task);
        const std::string name = outputs.at(*rest == '.' ? std::strtoul(rest + 1, nullptr, 10) : outputs.size()) + path.substr(slash);
        if (!m_folder.is_as_sent(name, (m_folder.path() + "/" + moved_outputs_folder + "/").append(path)))
            add(task, name, std::move(change));
    }
}

void written_files::add_working_directory(std::uint32_t task) {
    m_tasks.try_emplace(task);  // it replaces the files of earlier starts, even with none
    const std::vector<std::string> outputs = outputs_of_task(m_settings, task);
    const auto is_output = [&outputs](const std::string& path) {
        return std::ranges::any_of(outputs, [&path](const std::string& each) {
            const bool is_journal = path.starts_with(each) && std::ranges::contains(journal_suffixes, path.substr(each.size()));
            return each == "." || is_journal || volumes::is_within(path, each);
        });
    };
    const auto leads_to = [](const std::string& path) { return [&path](const std::string& each) { return each.starts_with(path + "/"); }; };
    const auto wants_output = [&](const std::string& path) {
        return !m_settings.volumes.contains(path) && (is_output(path) || std::ranges::any_of(outputs, leads_to(path)));
    };
    if (!outputs.empty()) {
        for (auto& [path, change] : list("work", wants_output)) add(task, path, std::move(change));
        check(task);
        if (m_tasks[task].gap.empty()) return;
    }
    const auto wants = [this](const std::string& path) {
        return !m_settings.volumes.contains(path) && !("/" + path).ends_with("/__pycache__");
    };
    const auto is_folder = [](const auto& each) { return each.second.entry.value().kind == volumes::entry_kind::folder; };
    for (const std::string& folder : m_folder.result_folders()) {
        volumes::local_changes found = list(folder, wants);
        if (!outputs.empty()) std::erase_if(found, [this](const auto& each) { return m_folder.is_as_sent(each.first); });
        if (std::ranges::all_of(found, is_folder)) continue;
        for (auto& [path, change] : found) add(task, path, std::move(change));
    }
}

void written_files::check(std::uint32_t task) {
    task_results& own = m_tasks[task];
    const std::filesystem::path work = m_folder.path_as_seen() + "/work";
    std::vector<std::string> temporary{work.string(), m_folder.path()}, kept;
    if (m_folder.has_fixed_path()) temporary.emplace_back("/tmp");
    for (const auto& each : m_settings.volumes) kept.push_back((work / each.first).string());
    const auto ends_with_job = [&](const std::string& link, const std::string& target) {
        const std::string reached = ((work / link).parent_path() / target).lexically_normal().string() + "/";
        const auto has_it = [&reached](const std::string& folder) { return reached.starts_with(folder + "/"); };
        const bool is_in_own_tmpdir = reached.find("/covey-tmp-") != std::string::npos;
        return std::ranges::none_of(kept, has_it) && (is_in_own_tmpdir || std::ranges::any_of(temporary, has_it));
    };
    for (const std::string& each : outputs_of_task(m_settings, task)) {
        kept.push_back((each == "." ? work : work / each).string());
        if (own.gap.empty() && !has_output(own.files, each))
            own.gap = "--output " + each + " is not in the working directory, outside its volumes, or is as it was sent";
    }
    for (const auto& [path, change] : own.files) {
        const volumes::file_entry& entry = change.entry.value();
        if (own.gap.empty() && entry.kind == volumes::entry_kind::link && ends_with_job(path, entry.target))
            own.gap = "the output " + path + " is a link to " + entry.target + ", which --output does not name";
    }
}

void written_files::keep_in(const std::string& target, bool by_task) const {
    namespace fs = std::filesystem;
    for (const auto& [task, own] : m_tasks) {
        for (const auto& [path, change] : own.files) {
            const volumes::file_entry& entry = change.entry.value();
            const fs::path to = fs::path(target) / (by_task ? std::to_string(task) : "") / path;
            if (entry.kind == volumes::entry_kind::link) continue;
            fs::create_directories(entry.kind == volumes::entry_kind::folder ? to : to.parent_path());
            if (entry.kind == volumes::entry_kind::file) fs::create_hard_link(change.source, to);
        }
        // They come last, so that nothing is written through one.
        for (const auto& [path, change] : own.files) {
            const fs::path to = fs::path(target) / (by_task ? std::to_string(task) : "") / path;
            if (std::error_code no_folder; !change.entry.value().target.empty())
                fs::create_symlink(change.entry.value().target, to, no_folder);
        }
    }
}

}  // namespace peerd
