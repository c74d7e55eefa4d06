// Declares asio::io_context, without Asio's headers where that is possible.
#pragma once

#if defined(ASIO_ENABLE_VERSION_NAMESPACE) || defined(ASIO_VERSION_NAMESPACE)
#include <asio/io_context.hpp>  // the class is in an inline namespace
#else
namespace asio {
class io_context;
}
#endif
