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

std::optional<checkpoint_listing> list_in(const fs::path& folder, const std::string& parameters) {
    const std::string identity = contents_of(folder / "trial.txt");
    const std::optional<double> value = covey::tune::detail::number_after(contents_of(folder / "best.txt"), "value");
    if (!value || identity.substr(identity.find('\n') + 1) != parameters || !fs::exists(folder / "best")) return std::nullopt;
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
task<std::optional<checkpoint_listing>> list_best(covey::context& call, std::string folder, std::string parameters) {
    require_member(call);
    const auto list = [&] { return list_in(folder, parameters); };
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

std::string parameters_of(const covey::tune::trial_record& trial) {
    std::string text;
    for (const covey::tune::parameter& each : trial.parameters) text.append(each.name).append(" = ").append(each.text()).append("\n");
    return text;
}

/// Loaders such as those of Keras and XGBoost choose the format by the extension.
std::string link_with_extension(const fs::path& target) { return "best" + target.extension().string(); }

/// Gives a copy the files by which `list_in` knows a trial's folder.
void describe_copy(const fs::path& folder, const checkpoint_listing& copied, const std::string& parameters) {
    covey::util::replacement((folder / "trial.txt").string()).write("copy\n" + parameters).commit();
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

std::optional<best_checkpoint> find_best(const std::string& folder, const covey::tune::trial_record& winner) {
    const std::string name = "trial-" + std::to_string(winner.number);
    for (const std::string& holder : {"best.copy/" + name, name}) {
        const std::optional<checkpoint_listing> found = list_in(fs::path(folder) / holder, parameters_of(winner));
        if (!found) continue;
        const std::string target = holder + "/" + found->target;
        std::error_code ignored;
        return best_checkpoint{fs::read_symlink(folder + "/best", ignored) == target, target, found->value};
    }
    return std::nullopt;
}

task<std::optional<best_checkpoint>> link_best(covey::peer* self, const settings* study, const covey::tune::trial_record* winner) {
    unlink_best(study->folder);
    const std::string name = "trial-" + std::to_string(winner->number), folder = (fs::canonical(study->folder) / name).string();
    const std::string parameters = parameters_of(*winner);

    std::vector<covey::peer_id> hosts(1, self->id());
    for (const covey::member& each : self->members()) {
        if (each.id() != self->id()) hosts.push_back(each.id());
    }
    for (const covey::peer_id host : hosts) {
        try {
            const std::optional<checkpoint_listing> found =
                co_await covey::remote(covey::on(host), covey::fn<list_best>, folder, parameters);
            if (!found || (study->what.extensions().takes_best && found->value != winner->value())) continue;  // of another attempt
            const std::string holder = host == self->id() ? name : "best.copy/" + name;
            if (host != self->id()) {
                task<void> copying = copy_checkpoint(host, &*found, folder, fs::path(study->folder) / holder);
                co_await std::move(copying);
                describe_copy(fs::path(study->folder) / holder, *found, parameters);
            }
            best_checkpoint linked{true, holder + "/" + found->target, found->value};
            fs::create_symlink(linked.target, study->folder + "/best");
            std::error_code is_taken;
            fs::create_symlink(linked.target, study->folder + "/" + link_with_extension(linked.target), is_taken);
            co_return linked;
        } catch (const std::exception& e) {
            std::fprintf(stderr, "covey-tune: cannot get the best checkpoint in %s: %s\n", folder.c_str(), e.what());
        }
    }
    co_return std::nullopt;
}

}  // namespace covey_tune
