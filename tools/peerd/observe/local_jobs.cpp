#include <peerd/observe/local_jobs.hpp>

#include <peerd/launch/job_listing.hpp>

#include <covey/util/text.hpp>
#include <covey/wire/codec.hpp>

#include <nlohmann/json.hpp>

#include <algorithm>
#include <cstdio>
#include <filesystem>
#include <fstream>
#include <mutex>
#include <stdexcept>

#include <sys/socket.h>

namespace peerd {

std::optional<job_report> ask_launcher(const local_job& job) {
    constexpr std::size_t max_bytes = std::size_t{4} << 20;
    const descriptor launcher = connect_to_launcher(job.listing);
    if (!launcher) return std::nullopt;
    std::string encoded;
    std::array<char, 16384> piece{};
    while (encoded.size() < max_bytes) {
        const ssize_t size = recv(launcher.get(), piece.data(), piece.size(), 0);
        if (size <= 0) break;
        encoded.append(piece.data(), static_cast<std::size_t>(size));
    }
    job_report report;
    try {
        covey::wire::decode_into(covey::as_bytes_view(encoded), report);
    } catch (const covey::error&) {
        return std::nullopt;
    }
    return report;
}

std::vector<local_job> find_local_jobs() {
    static std::once_flag checked;
    std::call_once(checked, [] {
        if (const std::string directory = unusable_listing_directory(); !directory.empty())
            std::fprintf(stderr, "peerd: warning: jobs of `peerd run` are not shown, because %s is not your directory with mode 700\n",
                         covey::util::printable(directory).c_str());
    });
    std::vector<local_job> jobs;
    for (const std::string& path : find_job_listings()) {
        try {
            const nlohmann::json record = nlohmann::json::parse(std::ifstream(path));
            const auto text = [&record](const char* key) { return record.at(key).get<std::string>(); };
            local_job job;
            job.pid = record.at("pid").get<int>();
            job.id = std::filesystem::path(path).stem().string().substr(4, 8);
            job.launched_at = record.value("launched_at", "");
            job.listing = path;
            job.mesh.address = text("address");
            job.mesh.cluster = text("cluster");
            job.mesh.key_file = text("key_file");
            job.mesh.certificates = {text("certificate_file"), text("private_key_file"), text("authority_file")};
            job.mesh.is_of_job = true;
            jobs.push_back(std::move(job));
        } catch (const nlohmann::json::exception&) {
            // The job has ended.
        }
    }
    std::sort(jobs.begin(), jobs.end(), [](const local_job& a, const local_job& b) { return a.pid < b.pid; });
    return jobs;
}

std::vector<local_job> select_local_jobs(int pid) {
    std::vector<local_job> jobs = find_local_jobs();
    if (pid == 0) return jobs;
    std::erase_if(jobs, [pid](const local_job& job) { return job.pid != pid; });
    if (jobs.empty()) throw std::runtime_error("process " + std::to_string(pid) + " is not a `peerd run` of this user");
    return jobs;
}

}  // namespace peerd
