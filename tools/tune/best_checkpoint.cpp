#include <tune/best_checkpoint.hpp>

#include <covey/call/remote.hpp>
#include <covey/net/certificate.hpp>
#include <covey/sched/blocking.hpp>
#include <covey/tune/detail/study_folder.hpp>
#include <covey/util/files.hpp>

#include <algorithm>
#include <cstdio>
#include <filesystem>
#include <fstream>

namespace covey_tune {

namespace fs = std::filesystem;
using covey::task;
using covey::tune::detail::beside;
using covey::tune::detail::copy_of;
using covey::tune::detail::saved_model;

/// What one host has of a trial.
struct checkpoint_listing {
    saved_model model;
    std::vector<std::string> files;  ///< relative to the trial's folder
};

namespace {

constexpr std::size_t piece_size = std::size_t{4} << 20;

void require_member(const covey::context& call) {
    if (call.caller() != call.self() && call.caller_role() != covey::net::link_role::peer)
        throw covey::error(covey::errc::auth_failed, "only a member may read checkpoints");
}

/// A model with another result is that of another attempt.
std::optional<saved_model> model_in(const fs::path& folder, double result) {
    std::optional<saved_model> found = covey::tune::detail::read_saved_model(folder);
    return found && found->result.value_or(result) == result ? found : std::nullopt;
}

std::optional<checkpoint_listing> list_in(const fs::path& folder, double result) {
    const std::optional<saved_model> model = model_in(folder, result);
    if (!model) return std::nullopt;
    checkpoint_listing found{*model, {}};
    if (!fs::is_directory(folder / model->path)) found.files.push_back(model->path);
    if (!found.files.empty()) return found;
    for (const fs::directory_entry& each : fs::recursive_directory_iterator(folder / model->path)) {
        if (each.is_regular_file()) found.files.push_back(each.path().lexically_relative(folder).string());
    }
    return found;
}

}  // namespace

// NOLINTNEXTLINE(cppcoreguidelines-avoid-reference-coroutine-parameters): a context outlives its call
task<std::optional<checkpoint_listing>> list_best(covey::context& call, std::string folder, double result) {
    require_member(call);
    const auto list = [&] { return list_in(folder, result); };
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
    const auto clear = [&source] { remove_copy(source); };
    co_await covey::blocking(clear);
    for (const std::string& each : found->files) {
        const fs::path name(each);
        if (name.is_absolute() || std::find(name.begin(), name.end(), "..") != name.end())
            throw std::runtime_error("the checkpoint is not within its trial's folder");
        task<void> copying = copy_file_from(host, (source / name).string(), target / name);
        co_await std::move(copying);
    }
    const auto record = [&] { covey::tune::detail::write_saved_model(target, found->model); };
    co_await covey::blocking(record);
}

}  // namespace

std::optional<best_checkpoint> find_best(const covey::tune::trial_record& trial) {
    if (trial.folder.empty()) return std::nullopt;
    for (const fs::path& holder : {fs::path(trial.folder), copy_of(trial.folder)}) {
        if (const auto found = model_in(holder, trial.value())) return best_checkpoint{(holder / found->path).string(), found->value};
    }
    return std::nullopt;
}

task<std::optional<best_checkpoint>> fetch_best(covey::peer* self, const covey::tune::trial_record* trial) {
    const auto find = [&] { return find_best(*trial); };
    std::optional<best_checkpoint> best = co_await covey::blocking(find);
    std::vector<covey::peer_id> hosts;
    for (const covey::member& each : self->members()) {
        if (each.id() != self->id()) hosts.push_back(each.id());
    }
    for (const covey::peer_id host : hosts) {
        if (best) break;
        try {
            const auto found = co_await covey::remote(covey::on(host), covey::fn<list_best>, trial->folder, trial->value());
            if (!found) continue;
            task<void> copying = copy_checkpoint(host, &*found, trial->folder, copy_of(trial->folder));
            co_await std::move(copying);
            best = co_await covey::blocking(find);
        } catch (const std::exception& e) {
            std::fprintf(stderr, "covey-tune: cannot get the best checkpoint in %s: %s\n", trial->folder.c_str(), e.what());
        }
    }
    co_return best;
}

void remove_copy(const std::string& folder) {
    std::error_code ignored;
    // The history goes first, so that a part of the copy never counts.
    for (const char* const suffix : {".history", ".best", ""}) fs::remove_all(beside(copy_of(folder), suffix), ignored);
}

bool link_best(const std::string& folder, const best_checkpoint& best) {
    const fs::path link = fs::canonical(folder) / "best";
    // Loaders such as those of Keras and XGBoost choose the format by the extension.
    covey::tune::detail::set_link(beside(link, fs::path(best.path).extension().c_str()), best.path);
    return covey::tune::detail::set_link(link, best.path);
}

}  // namespace covey_tune
