// Prints the rows of an Iceberg table as the JSON records that pipelines.sh has produced.
//
//   java Rows TABLE_DIRECTORY

import org.apache.hadoop.conf.Configuration;
import org.apache.iceberg.data.IcebergGenerics;
import org.apache.iceberg.hadoop.HadoopTables;

public class Rows {
    public static void main(String[] arguments) throws Exception {
        try (var rows = IcebergGenerics.read(new HadoopTables(new Configuration()).load(arguments[0])).build()) {
            rows.forEach(row -> System.out.println("{\"n\":" + row.getField("n") + "}"));
        }
    }
}
