// Predicts whether NCCL will use this host's RDMA cards. It falls back to TCP without a word (NVIDIA/nccl issue 941). Every function blocks.
#pragma once

#include <peerd/launch/process.hpp>

namespace peerd {

inline constexpr const char* verbs_library = "libibverbs.so.1";

/// The files and libraries that a program will see, found without starting it.
/// Its functions take paths as the program has them, and return those of this host, or an empty text if it has no such file.
class program_view {
public:
    /// An empty program sees what this process does.
    explicit program_view(const program& what);

    /// Returns a variable, or what NCCL's files give it, or an empty text.
    std::string setting(const std::string& name) const;
    /// Returns true also for an empty value.
    bool has_setting(const std::string& name) const { return m_launch.variables.contains(name); }
    /// Throws std::system_error for a cycle of links.
    std::string locate(const std::string& path) const;
    /// As dlopen searches, except for run paths.
    std::string find_library(const std::string& name) const;

private:
    launch m_launch;
    launching::file_view m_files;
};

/// Returns none if it is no readable folder.
std::vector<std::string> names_if_folder(const std::string& path);
std::vector<std::string> rdma_cards();

/// Gives a program in an image, or a confined one, the host's verbs libraries and NCCL's network plugin, as that for EFA.
/// Mounts those that `view`, which is that of `what` with all its variables, lacks. Returns why some do not fit its other libraries, or an
/// empty text. It runs nothing of the image. Blocks.
std::string add_rdma_libraries(program& what, const program_view& view);

/// Returns why it will use none of the cards, with the remedy; or an empty text. `misfit`: the result of add_rdma_libraries.
std::string why_nccl_uses_tcp(const program& what, const std::string& misfit);

}  // namespace peerd
