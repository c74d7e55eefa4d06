#include <tune/best_checkpoint.hpp>

#include <covey/call/remote.hpp>
#include <covey/net/certificate.hpp>
#include <covey/sched/blocking.hpp>
#include <covey/tune/detail/printed_number.hpp>
#include <covey/tune/detail/space.hpp>
#include <covey/util/files.hpp>

#include <algorithm>
#include <cstdio>
#include <filesystem>
#include <fstream>
#include <iterator>

namespace covey_tune {

namespace fs = std::filesystem;
using covey::task;

/// What one host has of a trial.
struct checkpoint_listing {
    std::string target;  ///< of the trial's link
    double value = 0;
    std::vector<std::string> files;  ///< relative to the trial's folder
};

namespace {

constexpr std::size_t piece_size = std::size_t{4} << 20;

std::string contents_of(const fs::path& file) {
    std::ifstream in(file, std::ios::binary);
    return {std::istreambuf_iterator<char>(in), {}};
}

void require_member(const covey::context& call) {
    if (call.caller() != call.self() && call.caller_role() != covey::net::link_role::peer)
        throw covey::error(covey::errc::auth_failed, "only a member may read checkpoints");
}

/// `owner` is the start of the folder's `trial.txt`. Callers of release 0.5 pass all but its first line instead.
std::optional<checkpoint_listing> list_in(const fs::path& folder, const std::string& owner) {
    const std::string identity = contents_of(folder / "trial.txt");
    const std::optional<double> value = covey::tune::detail::number_after(contents_of(folder / "best.txt"), "value");
    const bool is_owned = identity.starts_with(owner) || identity.substr(identity.find('\n') + 1) == owner;
    if (!value || !is_owned || !fs::exists(folder / "best")) return std::nullopt;
    checkpoint_listing found{fs::is_symlink(folder / "best") ? fs::read_symlink(folder / "best").string() : "best", *value, {}};
    if (!fs::is_directory(folder / found.target)) found.files.push_back(found.target);
    if (!found.files.empty()) return found;
    for (const fs::directory_entry& each : fs::recursive_directory_iterator(folder / found.target)) {
        if (each.is_regular_file()) found.files.push_back(each.path().lexically_relative(folder).string());
    }
    return found;
}

}  // namespace

// NOLINTNEXTLINE(cppcoreguidelines-avoid-reference-coroutine-parameters): a context outlives its call
task<std::optional<checkpoint_listing>> list_best(covey::context& call, std::string folder, std::string owner) {
    require_member(call);
    const auto list = [&] { return list_in(folder, owner); };
    co_return co_await covey::blocking(list);
}

// NOLINTNEXTLINE(cppcoreguidelines-avoid-reference-coroutine-parameters): a context outlives its call
task<std::string> read_piece(covey::context& call, std::string file, std::int64_t offset) {
    require_member(call);
    const auto read = [&] {
        std::ifstream in(file, std::ios::binary);
        std::string piece(piece_size, '\0');
        if (!in.seekg(offset) || in.read(piece.data(), std::ssize(piece)).bad()) throw std::runtime_error("cannot read " + file);
        piece.resize(static_cast<std::size_t>(in.gcount()));
        return piece;
    };
    co_return co_await covey::blocking(read);
}

namespace {

task<void> copy_file_from(covey::peer_id host, std::string source, fs::path target) {
    std::optional<covey::util::replacement> copy;
    std::string piece;
    const auto write = [&] {
        if (!copy) fs::create_directories(target.parent_path());
        if (!copy) copy.emplace(target.string());
        copy->write(piece);
        if (piece.size() < piece_size) copy->commit();
    };
    for (std::int64_t offset = 0; offset == 0 || piece.size() == piece_size; offset += std::int64_t{piece_size}) {
        piece = co_await covey::remote(covey::on(host), covey::fn<read_piece>, source, offset);
        co_await covey::blocking(write);
    }
}

task<void> copy_checkpoint(covey::peer_id host, const checkpoint_listing* found, std::string source, fs::path target) {
    const auto clear = [&target] { fs::remove_all(target); };
    co_await covey::blocking(clear);
    for (const std::string& each : found->files) {
        const fs::path name(each);
        if (name.is_absolute() || std::find(name.begin(), name.end(), "..") != name.end())
            throw std::runtime_error("the checkpoint is not within its trial's folder");
        task<void> copying = copy_file_from(host, (source / name).string(), target / name);
        co_await std::move(copying);
    }
}

std::string folder_name(std::size_t trial) { return "trial-" + std::to_string(trial); }
std::string copy_name(std::size_t trial) { return "best.copy/" + folder_name(trial); }

std::string identity_of(const checkpoint_search& study, const covey::tune::trial_record& trial) {
    std::string text = "study " + study.study_id + "\n";
    for (const covey::tune::parameter& each : trial.parameters) text.append(each.name).append(" = ").append(each.text()).append("\n");
    return text;
}

/// Loaders such as those of Keras and XGBoost choose the format by the extension.
std::string link_with_extension(const fs::path& target) { return "best" + target.extension().string(); }

/// Gives a copy the files by which `list_in` knows a trial's folder.
void describe_copy(const fs::path& folder, const checkpoint_listing& copied, const std::string& identity) {
    covey::util::replacement((folder / "trial.txt").string()).write(identity).commit();
    covey::util::replacement((folder / "best.txt").string())
        .write("value " + covey::tune::detail::format_number(copied.value) + "\n")
        .commit();
    if (copied.target != "best") fs::create_symlink(copied.target, folder / "best");
}

}  // namespace

std::vector<std::string> best_links(const std::string& folder) {
    std::error_code ignored;
    const fs::path target = fs::read_symlink(folder + "/best", ignored);
    if (target.empty()) return {};
    const std::string other = link_with_extension(target);
    if (other == "best" || fs::read_symlink(folder + "/" + other, ignored) != target) return {"best"};
    return {other, "best"};
}

void unlink_best(const std::string& folder) {
    std::error_code ignored;
    for (const std::string& each : best_links(folder)) fs::remove(fs::path(folder) / each, ignored);
}

std::optional<best_checkpoint> find_best(const checkpoint_search& study, const covey::tune::trial_record& trial) {
    std::optional<best_checkpoint> best;
    for (const std::string& holder : {copy_name(trial.number), folder_name(trial.number)}) {
        const std::optional<checkpoint_listing> found = list_in(fs::path(study.folder) / holder, identity_of(study, trial));
        if (!found || (found->value != trial.value() && (study.needs_result || best))) continue;
        const std::string target = holder + "/" + found->target;
        std::error_code ignored;
        best = best_checkpoint{fs::read_symlink(study.folder + "/best", ignored) == target, target, found->value};
    }
    return best;
}

task<std::optional<best_checkpoint>> fetch_best(covey::peer* self, const checkpoint_search* study, const covey::tune::trial_record* trial) {
    const auto find = [&] { return find_best(*study, *trial); };
    std::optional<best_checkpoint> best = co_await covey::blocking(find);
    const std::string folder = (fs::canonical(study->folder) / folder_name(trial->number)).string();
    const std::string owner = identity_of(*study, *trial), identity_file = folder + "/trial.txt";
    const fs::path copy = fs::path(study->folder) / copy_name(trial->number);

    std::vector<covey::peer_id> hosts;
    for (const covey::member& each : self->members()) {
        if (each.id() != self->id()) hosts.push_back(each.id());
    }
    for (const covey::peer_id host : hosts) {
        if (best) break;
        try {
            const std::optional<checkpoint_listing> found = co_await covey::remote(covey::on(host), covey::fn<list_best>, folder, owner);
            if (!found || (study->needs_result && found->value != trial->value())) continue;
            const std::string identity = co_await covey::remote(covey::on(host), covey::fn<read_piece>, identity_file, std::int64_t{0});
            task<void> copying = copy_checkpoint(host, &*found, folder, copy);
            co_await std::move(copying);
            describe_copy(copy, *found, identity);
            best = co_await covey::blocking(find);
        } catch (const std::exception& e) {
            std::fprintf(stderr, "covey-tune: cannot get the best checkpoint in %s: %s\n", folder.c_str(), e.what());
        }
    }
    co_return best;
}

void remove_copy(const std::string& folder, std::size_t trial) {
    std::error_code ignored;
    fs::remove(fs::path(folder) / copy_name(trial) / "trial.txt", ignored);  // first, so that a part of it never counts
    fs::remove_all(fs::path(folder) / copy_name(trial), ignored);
}

void link_best(const std::string& folder, best_checkpoint& best) {
    unlink_best(folder);
    std::error_code failure;
    fs::create_symlink(best.target, folder + "/best", failure);
    best.is_linked = !failure;
    if (failure) std::fprintf(stderr, "covey-tune: cannot link %s/best: %s\n", folder.c_str(), failure.message().c_str());
    if (!failure) fs::create_symlink(best.target, folder + "/" + link_with_extension(best.target), failure);  // the name may be taken
}

}  // namespace covey_tune
