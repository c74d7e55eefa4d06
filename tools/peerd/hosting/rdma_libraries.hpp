// Gives a program in an image, or a confined one, the host's verbs libraries and NCCL's network plugin, as that for EFA.
#pragma once

#include <peerd/hosting/program_view.hpp>

namespace peerd {

/// Mounts those that `view`, which is that of `what` with all its variables, lacks. Returns why some do not fit its other libraries, or an
/// empty text. It runs nothing of the image. Blocks.
std::string add_rdma_libraries(program& what, const program_view& view);

}  // namespace peerd
